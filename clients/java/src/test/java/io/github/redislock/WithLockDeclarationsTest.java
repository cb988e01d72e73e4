package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.annotation.AliasFor;

import java.lang.annotation.Repeatable;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.net.URI;
import java.util.Set;

/**
 * Tests methods with several lock annotations, which conflict only if they mean different locks.
 * Runs with every tested version of Spring.
 */
@Timeout(120)
class WithLockDeclarationsTest {
    private static final String HOST = "host:#{#from.host}";

    @Retention(RetentionPolicy.RUNTIME)
    @Repeatable(Repeated.class)
    @WithLock("unset")
    @interface Composed {
        @AliasFor(annotation = WithLock.class, attribute = "value")
        String[] value();
    }

    @Retention(RetentionPolicy.RUNTIME)
    @interface Repeated {
        Composed[] value();
    }

    @Retention(RetentionPolicy.RUNTIME)
    @interface Nested {
        WithLock value();
    }

    public interface Copier {
        Set<String> copy(URI from, URI to);
    }

    public static class LocksHost implements Copier {
        @Override
        @Composed(HOST)
        public Set<String> copy(URI from, URI to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public interface BySource {
        @Composed("host:#{#source.host}")
        Set<String> copy(URI source, URI target);
    }

    public interface ByTarget {
        @WithLock("host:#{#target.host}")
        Set<String> copy(URI source, URI target);
    }

    /** Looks like an interface that was compiled without parameter names. */
    public interface ByUnknownName {
        @WithLock("host:#{#source.host}")
        Set<String> copy(URI arg0, URI arg1);
    }

    public static class RenamesTheParameter extends LocksHost implements BySource {}

    public static class RenamesAnotherParameter extends LocksHost implements ByTarget {}

    public static class MayRenameTheParameter extends LocksHost implements ByUnknownName {}

    public static class NestsTheSameLock extends LocksHost {
        @Override
        @Nested(@WithLock(HOST))
        @Composed(HOST)
        @Composed("host:#{#p0.host}")
        public Set<String> copy(URI from, URI to) {
            return super.copy(from, to);
        }
    }

    public static class NestsAnotherLock extends LocksHost {
        @Override
        @Nested(@WithLock("disk"))
        public Set<String> copy(URI from, URI to) {
            return super.copy(from, to);
        }
    }

    public static class CallsTheGetter extends LocksHost {
        @Override
        @WithLock(HOST)
        @Composed({"host:#{ #from?.getHost() }", "host:#{#from['host'].toString()}"})
        public Set<String> copy(URI from, URI to) {
            return super.copy(from, to);
        }
    }

    public static class ReadsAnotherProperty extends LocksHost {
        @Override
        @WithLock(HOST)
        @Composed("host:#{#from.path}")
        public Set<String> copy(URI from, URI to) {
            return super.copy(from, to);
        }
    }

    public static class ReadsALongerName extends LocksHost {
        @Override
        @WithLock("s:#{#from.scheme}")
        @Composed("s:#{#from.schemeSpecificPart}")
        public Set<String> copy(URI from, URI to) {
            return super.copy(from, to);
        }
    }

    public static class UsesAnotherOperator extends LocksHost {
        @Override
        @WithLock("port:#{#from.port - 1}")
        @Composed("port:#{#from.port + 1}")
        public Set<String> copy(URI from, URI to) {
            return super.copy(from, to);
        }
    }

    public interface ByConstant {
        @WithLock("host:#{'all'}")
        Set<String> copy(URI from, URI to);
    }

    public static class AddsAConstant extends LocksHost implements ByConstant {}

    public interface RepeatsTwoLocks {
        @Composed(HOST)
        @Composed("host:#{#from.path}")
        Set<String> copy(URI from, URI to);
    }

    public static class InheritsTwoLocks extends LocksHost implements RepeatsTwoLocks {}

    public interface ByHost extends Copier {
        @Override
        @WithLock(HOST)
        Set<String> copy(URI from, URI to);
    }

    public interface ByAuthority extends ByHost {
        @Override
        @WithLock("host:#{#from.authority}")
        Set<String> copy(URI from, URI to);
    }

    public static class ImplementsBoth implements ByHost, ByAuthority {
        @Override
        public Set<String> copy(URI from, URI to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public static class LocksAuthority implements ByHost {
        @Override
        @WithLock("host:#{#from.authority}")
        public Set<String> copy(URI from, URI to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public static class ExtendsAndImplements extends LocksAuthority implements ByHost {
        @Override
        public Set<String> copy(URI from, URI to) {
            return CurrentLock.tokens().keySet();
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {RenamesTheParameter.class, NestsTheSameLock.class})
    void annotationsOfTheSameLockTakeItWithoutAWarning(Class<?> bean) {
        assertLocks(bean, 0);
    }

    @ParameterizedTest
    @ValueSource(
            classes = {
                MayRenameTheParameter.class,
                CallsTheGetter.class,
                ImplementsBoth.class,
                ExtendsAndImplements.class
            })
    void annotationsThatMayMeanTheSameLockTakeItWithAWarning(Class<?> bean) {
        assertLocks(bean, 1);
    }

    @ParameterizedTest
    @ValueSource(
            classes = {
                RenamesAnotherParameter.class,
                NestsAnotherLock.class,
                ReadsAnotherProperty.class,
                ReadsALongerName.class,
                UsesAnotherOperator.class,
                AddsAConstant.class,
                InheritsTwoLocks.class
            })
    void annotationsOfDifferentLocksAreRefused(Class<?> bean) {
        String message = assertThrows(RuntimeException.class, () -> start(bean)).getMessage();
        assertTrue(message.contains("list all keys in one"), message);
    }

    private static void assertLocks(Class<?> bean, int warningCount) {
        try (Warnings warnings = new Warnings();
                AnnotationConfigApplicationContext context = start(bean)) {
            assertEquals(
                    Set.of("host:a"),
                    context.getBean(Copier.class).copy(URI.create("//a"), URI.create("//b")));
            assertEquals(warningCount, warnings.count("replaces the lock"));
        }
    }

    private static AnnotationConfigApplicationContext start(Class<?> bean) {
        return new AnnotationConfigApplicationContext(MemoryServerConfiguration.class, bean);
    }
}
