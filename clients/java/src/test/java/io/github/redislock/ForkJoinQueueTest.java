package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;

/** After a grant on the common pool, a small batch leaves the queue that a holder's waits run. */
@Timeout(120)
class ForkJoinQueueTest {
    @ParameterizedTest
    @ValueSource(
            strings = {
                "a small batch for one key stores every update",
                "a lock moves a small batch",
                "a handle moves a small batch",
                "a large batch stays",
                "forked tasks stay"
            })
    void onTheCommonPool(String rule) throws Exception {
        try (ChildJvm child = CommonPool.start(Program.class, rule)) {
            child.assertExits(0);
        }
    }

    static final class Program {
        private static final RedisLock LOCK = new RedisLocks(new MemoryServer()).get("k");
        private static final int SMALL = 40;
        private static final int LARGE = 400;

        /** Another worker can steal only one such task. */
        private static final Runnable STUCK = new Semaphore(0)::acquireUninterruptibly;

        private Program() {}

        public static void main(String[] arguments) throws Exception {
            CommonPool.call(Executors.callable(() -> check(arguments[0])));
            Runtime.getRuntime().halt(0);
        }

        private static void check(String rule) {
            switch (rule) {
                case "a small batch for one key stores every update" -> addInABatch();
                case "a lock moves a small batch" -> assertEquals(0, left(SMALL, LOCK::lock));
                case "a handle moves a small batch" ->
                        assertEquals(0, left(SMALL, () -> LOCK.tryAcquire().orElseThrow()));
                case "a large batch stays" -> assertTrue(left(LARGE, LOCK::lock) > LARGE / 2);
                case "forked tasks stay" -> {
                    Stream.generate(() -> ForkJoinTask.adapt(STUCK))
                            .limit(SMALL)
                            .forEach(ForkJoinTask::fork);
                    int left = left(SMALL, LOCK::lock);
                    assertTrue(left > SMALL / 2 && left <= SMALL, left + " tasks are left");
                }
                default -> throw new IllegalArgumentException(rule);
            }
        }

        /** Starts tasks of futures, and returns how many tasks this worker has after a grant. */
        private static int left(int tasks, Runnable acquire) {
            start(tasks, STUCK);
            acquire.run();
            return ForkJoinTask.getQueuedTaskCount();
        }

        private static void addInABatch() {
            AtomicInteger counter = new AtomicInteger();
            RedisLock.Task<RuntimeException> add =
                    () -> {
                        int before = counter.get();
                        new CompletableFuture<>()
                                .completeOnTimeout(null, 2, TimeUnit.MILLISECONDS)
                                .join();
                        counter.set(before + 1);
                    };
            start(SMALL, () -> LOCK.run(add)).join();
            assertEquals(SMALL, counter.get());
        }

        private static CompletableFuture<Void> start(int tasks, Runnable task) {
            return CompletableFuture.allOf(
                    Stream.generate(() -> CompletableFuture.runAsync(task))
                            .limit(tasks)
                            .toArray(CompletableFuture[]::new));
        }
    }
}
