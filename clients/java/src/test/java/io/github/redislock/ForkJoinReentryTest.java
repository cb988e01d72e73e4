package io.github.redislock;

import io.github.redislock.internal.api.NestedTasks;
import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.lang.reflect.Field;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import java.util.function.Supplier;
import java.util.logging.Logger;
import java.util.stream.IntStream;

/**
 * The warning of a task that reenters a lock inside its holder's own wait. A process logs it at
 * most once a minute, so each case has its own JVM.
 */
@Timeout(120)
class ForkJoinReentryTest {
    private static final String WARNING = "may have two holders on one thread";
    private static final String CURE =
            "Lock on another executor, such as a fixed pool, or use acquireAsync without join";

    @ParameterizedTest
    @CsvSource({
        "two rivals, 2",
        "subtask, 1",
        "nested holder, 1",
        "several keys, 1",
        "reader in a writer, 1"
    })
    void rivalsReenterAndAreReportedOnce(String shape, int rivals) throws Exception {
        try (ChildJvm child = CommonPool.start(Program.class, shape)) {
            child.assertExits(0);
            child.assertPrinted(rivals, "the rival entered");
            child.assertPrinted(1, WARNING);
            child.assertPrinted(1, "updates can be lost");
            child.assertPrinted(1, CURE);
        }
    }

    @ParameterizedTest
    @CsvSource({"30, 1", "60, 2"})
    void theWarningRepeatsAfterAMinute(String seconds, int warnings) throws Exception {
        try (ChildJvm child = CommonPool.start(Program.class, "later", seconds)) {
            child.assertExits(0);
            child.assertPrinted(3, "the rival entered");
            child.assertPrinted(warnings, WARNING);
        }
    }

    @Test
    void aBrokenLogHandlerRefusesNoReentry() throws Exception {
        try (ChildJvm child = CommonPool.start(Program.class, "broken log")) {
            child.assertExits(0);
            child.assertPrinted(1, "the rival entered");
        }
    }

    @Test
    void readersAndOrdinaryReentryAreNotReported() throws Exception {
        try (ChildJvm child = CommonPool.start(Program.class, "harmless")) {
            child.assertExits(0);
            child.assertPrinted(1, "the rival entered");
            child.assertPrinted(0, WARNING);
        }
    }

    @Test
    void theAdvisedCuresKeepTheRivalOut() throws Exception {
        try (ChildJvm child = CommonPool.start(Program.class, "cures")) {
            child.assertExits(0);
            child.assertPrinted(2, "the rival stayed out");
            child.assertPrinted(0, WARNING);
        }
    }

    /** Ends at once after its last task, as a batch does. */
    static final class Program {
        private static final RedisLocks LOCKS = new RedisLocks(new MemoryServer());
        private static final RedisLock LOCK = LOCKS.get("k");
        private static final RedisReadWriteLock SHARED = LOCKS.getReadWriteLock("k");

        private Program() {}

        public static void main(String[] arguments) throws Exception {
            CommonPool.call(Executors.callable(() -> run(arguments)));
            Runtime.getRuntime().halt(0);
        }

        private static void run(String... arguments) {
            String shape = arguments[0];
            switch (shape) {
                case "two rivals" -> IntStream.range(0, 2).forEach(round -> joinRival(LOCK, LOCK));
                case "subtask" -> joinSubtaskThatForksRival();
                case "nested holder" -> insideJoin(() -> joinRival(LOCK, LOCK));
                case "several keys" -> joinRival(LOCK, LOCKS.getMultiLock(List.of("j", "k")));
                case "reader in a writer" -> joinRival(SHARED.writeLock(), SHARED.readLock());
                case "later" -> joinRivalsLater(Long.parseLong(arguments[1]));
                case "broken log" -> withBrokenLog();
                case "harmless" -> harmless();
                case "cures" -> cures();
                default -> throw new IllegalArgumentException(shape);
            }
        }

        /** The second grant falls into the minute without warnings, and its rivals come later. */
        private static void joinRivalsLater(long seconds) {
            joinRival(LOCK, LOCK);
            LOCK.lock();
            nextWarning().addAndGet(-TimeUnit.SECONDS.toNanos(seconds));
            insideJoin(rival(LOCK));
            insideJoin(rival(LOCK));
            LOCK.unlock();
        }

        /** Moving this time back spares the test a minute of waiting. */
        private static AtomicLong nextWarning() {
            try {
                Field field = NestedTasks.class.getDeclaredField("NEXT_WARNING");
                field.setAccessible(true); // NOPMD: the package has no way to set this time
                return (AtomicLong) field.get(null);
            } catch (ReflectiveOperationException failure) {
                throw new IllegalStateException(failure);
            }
        }

        private static void withBrokenLog() {
            Logger logger = Logger.getLogger("io.github.redislock");
            logger.setFilter(
                    line -> {
                        throw new IllegalStateException("the log is broken");
                    });
            joinRival(LOCK, LOCK);
            logger.setFilter(null);
        }

        private static void harmless() {
            Runnable reenter = () -> LOCK.run(() -> LOCK.run(() -> {}));
            reenter.run();
            // This task runs inside a wait, but the lock that it reenters is its own.
            insideJoin(reenter);
            insideJoin(() -> belowFrames(1100, reenter));
            joinRival(SHARED.readLock(), SHARED.readLock());
            ForkJoinTask.adapt(reenter).fork().join();
            IntStream.range(0, 50).parallel().forEach(item -> reenter.run());
        }

        private static void belowFrames(int frames, Runnable task) {
            if (frames == 0) {
                task.run();
            } else {
                belowFrames(frames - 1, task);
            }
        }

        private static void cures() {
            ExecutorService fixedPool = Executors.newFixedThreadPool(2);
            Runnable holder =
                    () -> LOCK.run(() -> CompletableFuture.runAsync(rival(LOCK), fixedPool).join());
            CompletableFuture.runAsync(holder, fixedPool).join();
            LOCK.acquireAsync()
                    .thenAcceptAsync(
                            held -> {
                                try (held) {
                                    insideJoin(rival(LOCK));
                                }
                            })
                    .join();
        }

        private static void joinRival(Lock held, Lock tried) {
            held.lock();
            insideJoin(rival(tried));
            held.unlock();
        }

        /** Tries again if another worker steals the task before the join runs it. */
        private static void insideJoin(Runnable task) {
            Thread waiter = Thread.currentThread();
            Supplier<Boolean> runIfNested =
                    () -> {
                        boolean isNested = waiter.equals(Thread.currentThread());
                        if (isNested) {
                            task.run();
                        }
                        return isNested;
                    };
            while (!CompletableFuture.supplyAsync(runIfNested).join()) {
                Thread.onSpinWait();
            }
        }

        /** The other worker steals the subtask, and the holder's join steals the rival from it. */
        private static void joinSubtaskThatForksRival() {
            Semaphore queued = new Semaphore(0);
            Semaphore tried = new Semaphore(0);
            Runnable rival =
                    () -> {
                        rival(LOCK).run();
                        tried.release();
                    };
            Runnable subtask =
                    () -> {
                        ForkJoinTask.adapt(rival).fork();
                        queued.release();
                        tried.acquireUninterruptibly();
                    };
            LOCK.run(
                    () -> {
                        ForkJoinTask<?> forked = ForkJoinTask.adapt(subtask).fork();
                        queued.acquireUninterruptibly();
                        forked.join();
                    });
        }

        private static Runnable rival(Lock lock) {
            return () ->
                    System.out.println(
                            CommonPool.enters(lock) ? "the rival entered" : "the rival stayed out");
        }
    }
}
