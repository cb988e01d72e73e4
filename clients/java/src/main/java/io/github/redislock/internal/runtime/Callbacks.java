package io.github.redislock.internal.runtime;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * Runs the application's code: loss listeners and log handlers. One thread serves any number of
 * quick tasks, and more are added while tasks block, so that a slow listener does not hide the loss
 * of another lock.
 */
public final class Callbacks {
    private static final long STALL = TimeUnit.MILLISECONDS.toNanos(50);
    private static final int MAX_THREADS = 64;
    private static final ThreadPoolExecutor POOL =
            new ThreadPoolExecutor(
                    1,
                    MAX_THREADS,
                    SystemScheduler.KEEP_ALIVE_SECONDS,
                    TimeUnit.SECONDS,
                    new LinkedBlockingQueue<>(),
                    task -> SystemScheduler.daemon("callback", task));

    private static boolean isWatching;

    static {
        POOL.allowCoreThreadTimeOut(true);
    }

    private Callbacks() {}

    public static synchronized CompletableFuture<Void> run(Runnable task) {
        CompletableFuture<Void> finished = CompletableFuture.runAsync(task, POOL);
        if (!isWatching) {
            watch(null);
        }
        return finished;
    }

    private static synchronized void watch(Runnable previousHead) {
        Runnable head = POOL.getQueue().peek();
        isWatching = head != null;
        if (head == null) {
            POOL.setCorePoolSize(1);
            return;
        }
        if (head == previousHead) {
            POOL.setCorePoolSize(Math.min(POOL.getPoolSize() + 1, MAX_THREADS));
        }
        Scheduler.SYSTEM.after(STALL, () -> watch(head));
    }
}
