package io.github.redislock.internal.api;

import io.github.redislock.internal.runtime.Log;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;

/**
 * Warns of a reentry by another task than the holder. While a holder waits on a worker of a {@link
 * ForkJoinPool}, that thread can run other tasks, which reenter the holder's locks as they would a
 * {@code ReentrantLock}. Such a task has more waits on its stack than the holder had at the grant.
 */
public final class NestedTasks {
    private static final long INTERVAL = TimeUnit.MINUTES.toNanos(1);
    private static final AtomicLong NEXT_WARNING = new AtomicLong(System.nanoTime());

    private NestedTasks() {}

    /**
     * Records the stack at a grant, or returns null if no reentry can need a warning. A {@link
     * Throwable} is cheaper than a stack walk, since it resolves its frames only when asked.
     */
    public static Throwable stackAtGrant() {
        return Thread.currentThread() instanceof ForkJoinWorkerThread ? new Throwable() : null;
    }

    /** Warns at most once a minute if the task that reenters a lock may not be its holder. */
    public static void checkReentry(String key, Throwable stackAtGrant) {
        long due = NEXT_WARNING.get();
        if (stackAtGrant == null || System.nanoTime() - due < 0) {
            return;
        }
        // Read both stacks in the same way, since a Throwable drops the outer frames of a deep one.
        long waits = waitsIn(new Throwable());
        if (waits > 0
                && waits > waitsIn(stackAtGrant)
                && NEXT_WARNING.compareAndSet(due, System.nanoTime() + INTERVAL)) {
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
