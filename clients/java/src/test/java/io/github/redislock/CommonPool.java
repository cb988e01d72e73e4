package io.github.redislock;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.Lock;

/** Runs tests on a common pool whose futures run queued tasks while they wait. */
final class CommonPool {
    private CommonPool() {}

    /** Starts a JVM whose common pool has two workers, on any machine. */
    static ChildJvm start(Class<?> main, String... arguments) throws IOException {
        List<String> words = new ArrayList<>(List.of("-XX:ActiveProcessorCount=3", main.getName()));
        words.addAll(List.of(arguments));
        return new ChildJvm(System.getProperty("java.class.path"), words.toArray(String[]::new));
    }

    /** Runs the work on a worker, and returns its result. */
    static <T> T call(Callable<T> work) throws Exception {
        FutureTask<T> task = new FutureTask<>(work);
        ForkJoinPool.commonPool().execute(task);
        return task.get();
    }

    /**
     * Blocks a worker until the returned task runs, without letting the pool add another. So it
     * steals no task that the caller queues.
     */
    static Runnable occupyWorker() {
        Semaphore started = new Semaphore(0);
        Semaphore ended = new Semaphore(0);
        ForkJoinPool.commonPool()
                .execute(() -> {
                    started.release();
                    ended.acquireUninterruptibly();
                });
        started.acquireUninterruptibly();
        return ended::release;
    }

    static void belowFrames(int frames, Runnable task) {
        if (frames == 0) {
            task.run();
        } else {
            belowFrames(frames - 1, task);
        }
    }

    /** Returns whether the current task gets into the lock, and leaves it again. */
    static boolean enters(Lock lock) {
        boolean isEntered = lock.tryLock();
        if (isEntered) {
            lock.unlock();
        }
        return isEntered;
    }
}
