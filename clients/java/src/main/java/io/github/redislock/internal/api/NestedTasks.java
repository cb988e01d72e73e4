package io.github.redislock.internal.api;

import io.github.redislock.internal.runtime.Log;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;

/**
 * Warns of a reentry by another task than the holder. While a holder waits on a worker of a {@link
 * ForkJoinPool}, that thread can run other tasks, which reenter the holder's locks as they would a
 * {@code ReentrantLock}. Such a task has more waits on its stack than the holder had at the grant.
 */
public final class NestedTasks {
    private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

    private NestedTasks() {}

    /**
     * Records the stack at a grant, or returns null if no reentry can need a warning. A {@link
     * Throwable} is cheaper than a stack walk, since it resolves its frames only when asked.
     */
    public static Throwable stackAtGrant() {
        return Thread.currentThread() instanceof ForkJoinWorkerThread && !HAS_WARNED.get()
                ? new Throwable()
                : null;
    }

    /** Warns once per process if the task that reenters a lock may not be its holder. */
    public static void checkReentry(String key, Throwable stackAtGrant) {
        if (stackAtGrant == null || HAS_WARNED.get()) {
            return;
        }
        // Read both stacks in the same way, since a Throwable drops the outer frames of a deep one.
        long waits = waitsIn(new Throwable());
        if (waits > 0 && waits > waitsIn(stackAtGrant) && !HAS_WARNED.getAndSet(true)) {
            Log.nestedTaskReentered(key);
        }
    }

    private static long waitsIn(Throwable stack) {
        return Stream.of(stack.getStackTrace()).filter(NestedTasks::isWait).count();
    }

    /**
     * The pool's {@code help} methods are private to the JDK. If they are renamed, only a warning
     * is missed. {@code helpComplete} runs only parts of the awaited task.
     */
    private static boolean isWait(StackTraceElement frame) {
        String type = frame.getClassName();
        String method = frame.getMethodName();
        if (CompletableFuture.class.getName().equals(type)) {
            return "get".equals(method) || "join".equals(method);
        }
        return ForkJoinPool.class.getName().equals(type)
                && method.startsWith("help")
                && !"helpComplete".equals(method);
    }
}
