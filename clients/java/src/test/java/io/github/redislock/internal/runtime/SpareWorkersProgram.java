package io.github.redislock.internal.runtime;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;

/** Prints what a worker of the common pool learns from {@link SpareWorkers} around a burst. */
public final class SpareWorkersProgram {
    private static final int BURST = 160;

    private SpareWorkersProgram() {}

    public static void main(String[] arguments) throws Exception {
        printAroundBurst("scarce", SpareWorkers::areScarce);
    }

    /** Prints the probe's result on a worker before, in and after a burst, and on this thread. */
    static void printAroundBurst(String label, Callable<Boolean> probe) throws Exception {
        System.out.println(label + " before the burst: " + onWorker(probe));
        CompletableFuture<Void> end = new CompletableFuture<>();
        CountDownLatch started = new CountDownLatch(BURST);
        for (int task = 0; task < BURST; task++) {
            ForkJoinPool.commonPool()
                    .execute(() -> {
                        started.countDown();
                        Waits.join(end);
                    });
        }
        started.await();
        System.out.println(label + " in the burst: " + onWorker(probe));
        System.out.println(label + " for another thread: " + probe.call());
        end.complete(null);
        // The pool would end its idle workers only after a minute without tasks.
        for (int poll = 0; poll < 3000 && onWorker(SpareWorkers::areScarce); poll++) {
            Thread.sleep(10);
        }
        System.out.println(label + " after the burst: " + onWorker(probe));
        System.out.println(
                "workers are kept: " + (ForkJoinPool.commonPool().getPoolSize() >= BURST));
    }

    private static boolean onWorker(Callable<Boolean> probe)
            throws InterruptedException, ExecutionException {
        FutureTask<Boolean> task = new FutureTask<>(probe);
        ForkJoinPool.commonPool().execute(task);
        return task.get();
    }
}
