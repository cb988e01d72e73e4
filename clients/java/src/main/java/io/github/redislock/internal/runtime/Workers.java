package io.github.redislock.internal.runtime;

import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * A pool with a thread for each running task. At the thread limit of the process, where {@link
 * Thread#start} throws {@link OutOfMemoryError}, tasks wait in a backlog.
 */
final class Workers {
    private static final long RETRY_INTERVAL = TimeUnit.MILLISECONDS.toNanos(100);

    private final ThreadPoolExecutor pool;
    private final Scheduler timer;
    private final Queue<Runnable> backlog = new ConcurrentLinkedQueue<>();
    private volatile Throwable startFailure;
    private boolean isRetrying;

    Workers(ThreadFactory threads, Scheduler timer) {
        this.timer = timer;
        pool =
                new ThreadPoolExecutor(
                        0,
                        Integer.MAX_VALUE,
                        SystemScheduler.KEEP_ALIVE_SECONDS,
                        TimeUnit.SECONDS,
                        new SynchronousQueue<>(),
                        threads);
    }

    void execute(Runnable task) {
        if (!tryExecute(task)) {
            defer(task);
        }
    }

    /**
     * Starts the task if a thread is available now. Otherwise this returns false, and does not
     * queue the task.
     */
    boolean tryExecute(Runnable task) {
        // While there is a backlog, only retry() tries to start threads, because the JVM logs every
        // failure to start one.
        return backlog.isEmpty() && start(task);
    }

    /**
     * Returns the error from the last failure to start a thread, or nothing if no task is waiting.
     */
    Optional<Throwable> shortage() {
        return backlog.isEmpty() ? Optional.empty() : Optional.of(startFailure);
    }

    /** Starts this many threads if possible, and keeps them even while they are idle. */
    void reserve(int threads) {
        try {
            pool.setCorePoolSize(threads);
            pool.prestartAllCoreThreads();
        } catch (OutOfMemoryError noThread) {
            // Lower the core size again. Below that size, the pool tries to start a new thread for
            // each task instead of using an idle one.
            pool.setCorePoolSize(pool.getPoolSize());
        }
    }

    private boolean start(Runnable first) {
        try {
            pool.execute(() -> {
                first.run();
                drain();
            });
            return true;
        } catch (OutOfMemoryError noThread) {
            startFailure = noThread;
            return false;
        }
    }

    private void drain() {
        for (Runnable task = backlog.poll(); task != null; task = backlog.poll()) {
            // Clear the interrupt flag, in case the previous task has left it set.
            Thread.interrupted();
            task.run();
        }
    }

    private synchronized void defer(Runnable task) {
        if (!isRetrying) {
            timer.after(RETRY_INTERVAL, this::retry);
            isRetrying = true;
        }
        backlog.add(task);
    }

    private synchronized void retry() {
        int waiting = backlog.size();
        while (waiting > 0 && !backlog.isEmpty() && start(this::drain)) {
            waiting--;
        }
        isRetrying = !backlog.isEmpty();
        if (isRetrying) {
            timer.after(RETRY_INTERVAL, this::retry);
        }
    }
}
