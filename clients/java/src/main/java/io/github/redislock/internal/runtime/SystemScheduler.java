package io.github.redislock.internal.runtime;

import java.util.Optional;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;

/**
 * The one timer of the process, and threads for blocking calls. All are daemons that end when idle.
 */
final class SystemScheduler implements Scheduler {
    static final long KEEP_ALIVE_SECONDS = 5;

    private static final int RESERVED_THREADS = 4;

    private final Workers blocking;
    private final Workers stages;
    private final ScheduledThreadPoolExecutor timer =
            new ScheduledThreadPoolExecutor(1, task -> daemon("timer", task));
    private int stageThreads;

    SystemScheduler() {
        this(task -> daemon("io", task));
    }

    SystemScheduler(ThreadFactory threads) {
        blocking = new Workers(threads, this);
        stages = new Workers(task -> threads.newThread(() -> runWithReserve(task)), this);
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
        // If the thread cannot start, schedule() would throw but keep the task.
        timer.prestartCoreThread();
        return timer.schedule(task, delay, TimeUnit.NANOSECONDS);
    }

    @Override
    public void execute(Runnable task) {
        blocking.execute(task);
    }

    @Override
    public void runStages(Runnable completion) {
        stages.execute(completion);
    }

    @Override
    public boolean tryRunStages(Runnable completion) {
        return stages.tryExecute(completion);
    }

    @Override
    public Optional<Throwable> threadShortage() {
        return blocking.shortage();
    }

    /**
     * Stages that block can use up the threads of the process. So while stages have threads, a few
     * others are kept for Jedis's renewals and releases, and one for loss listeners.
     */
    private void runWithReserve(Runnable stageWorker) {
        adjustReserve(1);
        try {
            stageWorker.run();
        } finally {
            adjustReserve(-1);
        }
    }

    private synchronized void adjustReserve(int addedStageThreads) {
        stageThreads += addedStageThreads;
        blocking.reserve(Math.min(stageThreads, RESERVED_THREADS));
        Callbacks.reserveThread(stageThreads > 0);
    }

    static Thread daemon(String name, Runnable task) {
        // These threads serve all callers, so they must not inherit the thread-locals of the first.
        Thread thread = new Thread(null, task, "redis-lock-" + name, 0, false);
        thread.setDaemon(true);
        return thread;
    }
}
