package io.github.redislock;

import reactor.core.Scannable;

import java.util.Arrays;
import java.util.Set;

/**
 * Refuses a publisher as the result of locked work, since its own work would begin after the
 * unlock. A future or a stream passes, because its type does not tell whether it needs the lock.
 * Types are matched by name, because Reactor may not be on the class path.
 */
final class Publishers {
    private static final Subtypes ALL = new Subtypes("org.reactivestreams.Publisher");

    /** These only hand over values that exist, or that come whether or not anybody subscribes. */
    private static final Subtypes WITHOUT_WORK =
            new Subtypes(
                    "reactor.core.Fuseable$ScalarCallable",
                    "reactor.core.publisher.FluxArray",
                    "reactor.core.publisher.FluxIterable",
                    "reactor.core.publisher.FluxRange",
                    "reactor.core.publisher.MonoCompletionStage",
                    "reactor.core.publisher.Sinks$Empty",
                    "reactor.core.publisher.Sinks$Many");

    /** Reactor's debug mode wraps each publisher in one of these. */
    private static final Subtypes TRACES = new Subtypes("reactor.core.publisher.AssemblyOp");

    private Publishers() {}

    static void requireNoWorkLeft(Object result) {
        if (hasWorkLeft(result)) {
            throw new IllegalStateException(
                    "the work of call returned a publisher, "
                            + result.getClass().getName()
                            + ", which would run after the unlock: use ReactorLocks. If it needs"
                            + " no lock, return its values, and build it outside call");
        }
    }

    private static boolean hasWorkLeft(Object result) {
        if (result == null || !ALL.get(result.getClass())) {
            return false;
        }
        return TRACES.get(result.getClass())
                ? hasWorkLeft(Scannable.from(result).scanUnsafe(Scannable.Attr.PARENT))
                : !WITHOUT_WORK.get(result.getClass());
    }

    private static final class Subtypes extends ClassValue<Boolean> {
        private final Set<String> names;

        Subtypes(String... names) {
            this.names = Set.of(names);
        }

        @Override
        protected Boolean computeValue(Class<?> type) {
            return names.contains(type.getName())
                    || type.getSuperclass() != null && get(type.getSuperclass())
                    || Arrays.stream(type.getInterfaces()).anyMatch(this::get);
        }
    }
}
