package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.driver.Application;
import io.github.redislock.driver.Settings;
import io.github.redislock.internal.runtime.PausesProgram;
import io.github.redislock.internal.runtime.SpareWorkersProgram;
import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntFunction;
import java.util.stream.IntStream;

/** Many tasks that lock on the common pool, which can add only a limited number of workers. */
@Timeout(180)
class ForkJoinBatchTest {
    @ParameterizedTest
    @CsvSource({"lettuce, 256", "spring-lettuce, 256", "sleep, 256", "lettuce, 100"})
    void smallGroupsWithFreeLocksLeaveWorkersForTheApplicationsOwnWaits(
            String work, String maximumSpares) throws Exception {
        try (ServerProcess server = new ServerProcess();
                ChildJvm child =
                        CommonPool.start(
                                Groups.class, String.valueOf(server.port), work, maximumSpares)) {
            child.assertExits(0);
        }
    }

    @Test
    void waitersOnACrowdedPoolStillAddWorkersAndKeepInterrupts() throws Exception {
        try (ChildJvm child = CommonPool.start(Crowd.class)) {
            child.assertExits(0);
        }
    }

    @Test
    void idleWorkersOfAnEarlierBurstCauseNoPause() throws Exception {
        try (ChildJvm child = CommonPool.start(SpareWorkersProgram.class)) {
            assertTrueOnlyInTheBurst("scarce", child);
        }
    }

    @Test
    void aWaitPausesOnlyWhileWorkersAreScarce() throws Exception {
        try (ChildJvm child = CommonPool.start(PausesProgram.class)) {
            assertTrueOnlyInTheBurst("pauses", child);
        }
    }

    private static void assertTrueOnlyInTheBurst(String label, ChildJvm child) throws Exception {
        child.assertExits(0);
        child.assertPrinted(1, label + " before the burst: false");
        child.assertPrinted(1, label + " in the burst: true");
        child.assertPrinted(1, label + " for another thread: false");
        child.assertPrinted(1, label + " after the burst: false");
        child.assertPrinted(1, "workers are kept: true");
    }

    private static CompletableFuture<Void> all(int count, IntFunction<CompletableFuture<?>> start) {
        return CompletableFuture.allOf(
                IntStream.range(0, count).mapToObj(start).toArray(CompletableFuture[]::new));
    }

    /** Ends the JVM after the program, even if the threads of a Redis client are still running. */
    private static void exitAfter(Executable program) {
        try {
            program.execute();
        } catch (Throwable failure) { // NOPMD: a failed assertion must end the JVM too
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }

    /** 80 orders each start 50 tasks from a stage, and each task takes a lock of its own. */
    static final class Groups {
        private final RedisLocks locks;
        private final Runnable work;

        private Groups(int port, String kind) {
            boolean sleeps = "sleep".equals(kind);
            Application redis =
                    Application.open(sleeps ? "lettuce" : kind, Settings.standalone(port));
            locks = new RedisLocks(redis.connector());
            work = sleeps ? () -> LockSupport.parkNanos(100_000) : () -> redis.get("stock");
        }

        public static void main(String[] arguments) {
            // The pool reads this when its class is first used.
            System.setProperty(
                    "java.util.concurrent.ForkJoinPool.common.maximumSpares", arguments[2]);
            exitAfter(() -> new Groups(Integer.parseInt(arguments[0]), arguments[1]).run());
        }

        private void run() throws Exception {
            runLocked("connect");
            for (int round = 0; round < 2; round++) {
                all(
                                80,
                                order ->
                                        CompletableFuture.completedFuture(order)
                                                .thenComposeAsync(this::items))
                        .get();
            }
        }

        private CompletableFuture<Void> items(int order) {
            return all(50, item -> CompletableFuture.runAsync(() -> runLocked(order + ":" + item)));
        }

        private void runLocked(String key) {
            locks.get(key).withFailoverTimeout(Duration.ofMinutes(1)).run(work::run);
        }
    }

    /** Has more waiters than the pool adds workers for without a pause. */
    static final class Crowd {
        private static final int WAITERS = 160;
        private static final RedisLocks LOCKS = new RedisLocks(new MemoryServer());

        private Crowd() {}

        public static void main(String[] arguments) {
            exitAfter(Crowd::run);
        }

        private static void run() throws Exception {
            RedisLock lock = LOCKS.get("k");
            LockHandle held = lock.acquire();
            CompletableFuture<Void> waiters =
                    all(WAITERS, task -> CompletableFuture.runAsync(() -> lock.run(() -> {})));
            waitUntil("all are queued", () -> LOCKS.inspect("k").waiters() == WAITERS);

            RedisLock other = LOCKS.get("other");
            for (int round = 0; round < 10; round++) {
                assertTrue(interruptedAtItsFirstPark(other, () -> other.call(Thread::interrupted)));
                Callable<Boolean> interruptible =
                        () -> {
                            assertThrows(InterruptedException.class, other::lockInterruptibly);
                            return Thread.interrupted();
                        };
                assertFalse(interruptedAtItsFirstPark(other, interruptible));
            }

            ForkJoinPool.commonPool().execute(held::close);
            waiters.get();
        }

        /**
         * Interrupts a worker that waits for the lock, usually in its pause, and frees the lock.
         */
        private static boolean interruptedAtItsFirstPark(RedisLock lock, Callable<Boolean> call)
                throws Exception {
            FutureTask<Boolean> task = new FutureTask<>(call);
            CompletableFuture<Thread> started = new CompletableFuture<>();
            LockHandle held = lock.acquire();
            ForkJoinPool.commonPool()
                    .execute(() -> {
                        started.complete(Thread.currentThread());
                        task.run();
                    });
            Thread worker = started.get();
            // `waitUntil` polls too slowly to see the pause.
            while (!isParkedOnLatch(worker)) {
                TimeUnit.MICROSECONDS.sleep(100);
            }
            worker.interrupt();
            held.close();
            return task.get();
        }

        private static boolean isParkedOnLatch(Thread thread) {
            Object blocker = LockSupport.getBlocker(thread);
            return blocker != null && blocker.getClass().getNestHost() == CountDownLatch.class;
        }
    }
}
