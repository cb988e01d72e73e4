package io.github.redislock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * The one timer of the process, and threads for blocking calls. All are daemons that end when idle.
 */
final class Scheduler {
    /**
     * The interval of housekeeping. Being due first, it also saves waking the timer for every new
     * timeout.
     */
    static final long TICK = TimeUnit.MILLISECONDS.toNanos(250);

    static final long KEEP_ALIVE_SECONDS = 5;

    /** Runs blocking calls of Redis clients. Each user bounds the number of its own tasks. */
    static final Executor BLOCKING =
            new ThreadPoolExecutor(
                    0,
                    Integer.MAX_VALUE,
                    KEEP_ALIVE_SECONDS,
                    TimeUnit.SECONDS,
                    new SynchronousQueue<>(),
                    task -> daemon("io", task));

    private static final ScheduledThreadPoolExecutor TIMER =
            new ScheduledThreadPoolExecutor(1, task -> daemon("timer", task));

    static {
        TIMER.setRemoveOnCancelPolicy(true);
        TIMER.setKeepAliveTime(KEEP_ALIVE_SECONDS, TimeUnit.SECONDS);
        TIMER.allowCoreThreadTimeOut(true);
    }

    private Scheduler() {}

    /** Runs a task, which must not block, after some nanoseconds. */
    static Future<?> after(long delay, Runnable task) {
        return TIMER.schedule(task, delay, TimeUnit.NANOSECONDS);
    }

    /**
     * Runs a task, which must not block, after some nanoseconds, unless the future is done by then.
     */
    static void unlessDone(CompletableFuture<?> future, long delay, Runnable task) {
        Future<?> timer = after(delay, task);
        future.whenComplete((value, failure) -> timer.cancel(false));
    }

    /** Blocks until the future is done or some nanoseconds are over. An interrupt stays pending. */
    static void await(CompletableFuture<?> future, long timeout) {
        if (!future.isDone()) {
            within(future, timeout).join();
        }
    }

    /** Completes when the future is done or some nanoseconds are over. */
    static CompletableFuture<Void> within(CompletableFuture<?> future, long timeout) {
        CompletableFuture<Void> over = future.handle((value, failure) -> null);
        unlessDone(over, timeout, () -> over.complete(null));
        return over;
    }

    static boolean isPast(long time) {
        return System.nanoTime() - time >= 0;
    }

    static Thread daemon(String name, Runnable task) {
        // These threads serve all callers, so they must not inherit the thread-locals of the first.
        Thread thread = new Thread(null, task, "redis-lock-" + name, 0, false);
        thread.setDaemon(true);
        return thread;
    }
}
