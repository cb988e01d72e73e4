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
        CompletableFuture<Void> finished = CompletableFuture.runAsync(task, POOL.getQueue()::add);
        growTo(POOL.getCorePoolSize());
        if (!isWatching) {
            watch(null);
        }
        return finished;
    }

    /** Sets whether one thread is kept even while it is idle. */
    static synchronized void reserveThread(boolean isReserved) {
        POOL.allowCoreThreadTimeOut(!isReserved);
        if (isReserved) {
            growTo(POOL.getCorePoolSize());
        }
    }

    private static void growTo(int threads) {
        try {
            POOL.setCorePoolSize(threads);
            POOL.prestartCoreThread();
        } catch (OutOfMemoryError ignored) {
            // The process is at its thread limit. Tasks stay queued, and watch() tries again.
        }
    }

    private static synchronized void watch(Runnable previousHead) {
        Runnable head = POOL.getQueue().peek();
        isWatching = false;
        if (head == null) {
            POOL.setCorePoolSize(1);
            return;
        }
        if (head == previousHead) {
            growTo(Math.min(POOL.getPoolSize() + 1, MAX_THREADS));
        }
        Scheduler.SYSTEM.after(STALL, () -> watch(head));
        isWatching = true;
    }
}
