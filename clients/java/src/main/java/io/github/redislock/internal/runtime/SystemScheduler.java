package io.github.redislock.internal.runtime;

import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * The one timer of the process, and threads for blocking calls. All are daemons that end when idle.
 */
final class SystemScheduler implements Scheduler {
    static final long KEEP_ALIVE_SECONDS = 5;

    private final Executor blocking =
            new ThreadPoolExecutor(
                    0,
                    Integer.MAX_VALUE,
                    KEEP_ALIVE_SECONDS,
                    TimeUnit.SECONDS,
                    new SynchronousQueue<>(),
                    task -> daemon("io", task));
    private final ScheduledThreadPoolExecutor timer =
            new ScheduledThreadPoolExecutor(1, task -> daemon("timer", task));

    SystemScheduler() {
        timer.setRemoveOnCancelPolicy(true);
        timer.setKeepAliveTime(KEEP_ALIVE_SECONDS, TimeUnit.SECONDS);
        timer.allowCoreThreadTimeOut(true);
    }

    @Override
    public long now() {
        return System.nanoTime();
    }

    @Override
    public Future<?> after(long delay, Runnable task) {
        return timer.schedule(task, delay, TimeUnit.NANOSECONDS);
    }

    @Override
    public void execute(Runnable task) {
        blocking.execute(task);
    }

    static Thread daemon(String name, Runnable task) {
        // These threads serve all callers, so they must not inherit the thread-locals of the first.
        Thread thread = new Thread(null, task, "redis-lock-" + name, 0, false);
        thread.setDaemon(true);
        return thread;
    }
}
