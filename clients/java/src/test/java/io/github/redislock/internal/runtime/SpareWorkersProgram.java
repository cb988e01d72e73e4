package io.github.redislock.internal.runtime;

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
        System.out.println("scarce before the burst: " + areScarce());
        CompletableFuture<Void> end = new CompletableFuture<>();
        CountDownLatch started = new CountDownLatch(BURST);
        for (int task = 0; task < BURST; task++) {
            ForkJoinPool.commonPool()
                    .execute(
                            () -> {
                                started.countDown();
                                Waits.join(end);
                            });
        }
        started.await();
        System.out.println("scarce in the burst: " + areScarce());
        System.out.println("scarce for another thread: " + SpareWorkers.areScarce());
        end.complete(null);
        // The pool would end its idle workers only after a minute without tasks.
        for (int poll = 0; poll < 3000 && areScarce(); poll++) {
            Thread.sleep(10);
        }
        System.out.println("scarce after the burst: " + areScarce());
        System.out.println(
                "workers are kept: " + (ForkJoinPool.commonPool().getPoolSize() >= BURST));
    }

    private static boolean areScarce() throws InterruptedException, ExecutionException {
        FutureTask<Boolean> task = new FutureTask<>(SpareWorkers::areScarce);
        ForkJoinPool.commonPool().execute(task);
        return task.get();
    }
}
