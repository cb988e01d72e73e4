package io.github.redislock;

import static io.github.redislock.ServerProcess.inThread;
import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;
import static org.junit.jupiter.api.Named.named;

import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import java.util.stream.Stream;

/** A holder's wait for a future can run that future's stages, on any kind of thread. */
@Timeout(120)
class NestedStageTest {
    private static final String WARNING = "was refused: this task runs on a holder's thread";
    private static final List<String> KEYS = List.of("j", "k");

    private final MemoryServer server = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(server);
    private final RedisLock lock = locks.get("k");
    private final RedisMultiLock several = locks.getMultiLock(KEYS);
    private final RedisReadWriteLock shared = locks.getReadWriteLock("k");
    private final Warnings warnings = new Warnings().only();

    private interface FutureCall {
        void on(CompletableFuture<?> future) throws Exception;
    }

    static class Jobs {
        @WithLock("k")
        public void run(RedisLock.Task<Exception> work) throws Exception {
            work.run();
        }

        @WithLock(value = "k", skipIfBusy = true)
        public void runUnlessBusy() {
            fail("the stage entered");
        }

        @WithLock({"j", "k"})
        public void runWithSeveralKeys() {
            fail("the stage entered");
        }
    }

    @AfterEach
    void close() {
        warnings.close();
        locks.close();
    }

    static Stream<Named<ThrowingConsumer<Lock>>> waysToLock() {
        return Stream.of(
                named("lock", Lock::lock),
                named("lockInterruptibly", Lock::lockInterruptibly),
                named("tryLock", Lock::tryLock),
                named("tryLock with a time", lock -> lock.tryLock(1, TimeUnit.MINUTES)));
    }

    @ParameterizedTest
    @MethodSource("waysToLock")
    void aStageIsRefusedByEveryKindOfLock(ThrowingConsumer<Lock> way) throws Exception {
        Lock semaphore = locks.get("k", LockOptions.DEFAULT.withLimit(2));
        assertRefusedWhileHeld(lock, () -> way.accept(lock));
        assertRefusedWhileHeld(lock, () -> way.accept(several));
        assertRefusedWhileHeld(several, () -> way.accept(lock));
        assertRefusedWhileHeld(several, () -> way.accept(several));
        assertRefusedWhileHeld(semaphore, () -> way.accept(semaphore));
        assertRefusedWhileHeld(shared.writeLock(), () -> way.accept(shared.readLock()));
        assertRefusedWhileHeld(shared.readLock(), () -> way.accept(shared.writeLock()));
    }

    @Test
    void aStageIsRefusedByRunAndCall() throws Exception {
        assertRefusedWhileHeld(lock, () -> lock.run(() -> fail("the stage entered")));
        assertRefusedWhileHeld(lock, () -> lock.call(Duration.ZERO, () -> fail("it entered")));
        assertRefusedWhileHeld(lock, () -> several.run(() -> fail("the stage entered")));
    }

    @Test
    void aStageIsRefusedByWithLockAndIsNotSkipped() throws Exception {
        try (var context =
                new AnnotationConfigApplicationContext(
                        MemoryServerConfiguration.class, Jobs.class)) {
            Jobs jobs = context.getBean(Jobs.class);
            jobs.run(() -> {
                insideJoin(refused(() -> jobs.run(() -> fail("the stage entered"))));
                insideJoin(refused(jobs::runUnlessBusy));
                insideJoin(refused(jobs::runWithSeveralKeys));
            });
            assertEquals(List.of(), context.getBean(MemoryServer.class).heldKeys());
        }
    }

    @Test
    void aStageIsRefusedInsideGet() throws Exception {
        lock.run(() -> {
            inside(CompletableFuture::get, refused(lock::lock));
            inside(future -> future.get(1, TimeUnit.MINUTES), refused(lock::lock));
        });
    }

    @Test
    void aStageIsRefusedFarBelowTheHoldersWait() throws Exception {
        assertRefusedWhileHeld(lock, () -> CommonPool.belowFrames(1100, lock::lock));
    }

    @Test
    void aStageWaitsForNoOtherKeyBeforeItIsRefused() throws Exception {
        server.occupy("j");
        lock.run(() -> insideJoin(refused(several::tryLock)));
    }

    @Test
    void aStageIsNotToldThatItHoldsTheLock() throws Exception {
        assertRefusedWhileHeld(lock, lock::isHeldByCurrentThread);
        assertRefusedWhileHeld(lock, lock::getHoldCount);
        assertRefusedWhileHeld(several, several::isHeldByCurrentThread);
        assertRefusedWhileHeld(several, several::isHeld);
    }

    @Test
    void aRefusedStageCannotUnlockOrUseTheHoldersLock() throws Exception {
        several.run(() -> {
            insideJoin(refused(lock::lock));
            insideJoin(refused(lock::token));
            insideJoin(refused(lock::unlock));
            insideJoin(refused(several::tokens));
            insideJoin(refused(several::unlock));
            assertEquals(KEYS, server.heldKeys());
        });
    }

    @Test
    void aStageLeavesALossToTheHolder() throws Exception {
        lock.lock();
        server.revoke("k");
        insideJoin(refused(lock::lock));
        insideJoin(refused(several::lock));
        assertEquals(1, lock.getHoldCount());
        assertThrows(LockException.Lost.class, lock::unlock);
    }

    /** Otherwise {@code tryLock} would answer false, and a loop around it would never end. */
    @Test
    void aDeadlockThroughTheHoldersLockIsARefusal() throws Exception {
        RedisLock other = locks.get("other");
        lock.lock();
        Future<?> rival = inThread(() -> other.call(() -> lock.call(() -> null)));
        waitUntil("the rival waits", () -> locks.inspect("k").waiters() == 1);
        assertFalse(other.tryLock(1, TimeUnit.MINUTES));
        insideJoin(refused(() -> other.tryLock(1, TimeUnit.MINUTES)));
        lock.unlock();
        rival.get();
    }

    @Test
    void eachHoldLogsItsFirstRefusal() throws Exception {
        for (int holds = 1; holds <= 2; holds++) {
            lock.run(() -> {
                insideJoin(refused(lock::lock));
                insideJoin(refused(lock::lock));
            });
            assertEquals(holds, warnings.count("lock \"k\" " + WARNING));
        }
    }

    @Test
    void theHolderReentersAfterARefusal() throws Exception {
        lock.run(() -> {
            insideJoin(refused(lock::lock));
            assertEquals(2, lock.call(lock::getHoldCount));
        });
    }

    @Test
    void aStageReentersItsOwnLockAndKeepsOtherStagesOut() throws Exception {
        insideJoin(() ->
                lock.run(() -> {
                    assertEquals(2, lock.call(lock::getHoldCount));
                    insideJoin(refused(lock::lock));
                }));
    }

    @Test
    void aStageTakesOtherKeysAndSharesAReadLock() throws Exception {
        lock.run(() -> insideJoin(() -> assertTrue(CommonPool.enters(locks.get("other")))));
        RedisLock reader = shared.readLock();
        reader.run(() -> insideJoin(() -> assertTrue(CommonPool.enters(reader))));
        assertEquals(0, warnings.count(WARNING));
    }

    static Stream<Named<FutureCall>> waysToComplete() {
        return Stream.of(
                named("complete", future -> future.complete(null)),
                named("fail", future -> future.completeExceptionally(new ArithmeticException())),
                named("cancel", future -> future.cancel(false)));
    }

    @ParameterizedTest
    @MethodSource("waysToComplete")
    void aStageThatTheHolderStartsReenters(FutureCall completion) throws Exception {
        CompletableFuture<Void> future = new CompletableFuture<>();
        lock.run(() -> {
            CompletableFuture<Integer> earlier = addStageThatReenters(future);
            completion.on(future);
            assertEquals(2, earlier.join());
            assertEquals(2, addStageThatReenters(future).join());
        });
    }

    @Test
    void aStageThatFollowsTheRemedyRunsAfterTheHolder() throws Exception {
        ExecutorService fixedPool = Executors.newFixedThreadPool(2); // NOPMD: close() can hang
        try {
            CompletableFuture<Void> future = new CompletableFuture<>();
            CompletableFuture<Void> onPool =
                    future.thenRunAsync(() -> lock.run(() -> {}), fixedPool);
            CompletableFuture<Void> withHandle = new CompletableFuture<>();
            Runnable acquire =
                    () ->
                            lock.acquireAsync()
                                    .thenAccept(LockHandle::close)
                                    .thenAccept(withHandle::complete);
            lock.run(() -> {
                insideJoin(() -> future.complete(null));
                insideJoin(acquire::run);
                waitUntil("both wait", () -> locks.inspect("k").waiters() == 2);
            });
            CompletableFuture.allOf(onPool, withHandle).get();
            assertEquals(0, warnings.count(WARNING));
        } finally {
            fixedPool.shutdownNow();
        }
    }

    private CompletableFuture<Integer> addStageThatReenters(CompletableFuture<Void> future) {
        return future.handle((none, failure) -> lock.call(lock::getHoldCount));
    }

    private void assertRefusedWhileHeld(Lock held, Executable call) throws Exception {
        held.lock();
        insideJoin(refused(call));
        held.unlock();
        assertEquals(List.of(), server.heldKeys());
    }

    private static RedisLock.Task<Exception> refused(Executable call) {
        return () -> {
            String message = assertThrows(IllegalStateException.class, call).getMessage();
            assertTrue(message.contains(WARNING), message);
            assertTrue(message.contains("thenRunAsync(task, fixedPool)"), message);
            assertTrue(message.contains("acquireAsync without join"), message);
        };
    }

    private static void insideJoin(RedisLock.Task<Exception> stage) throws Exception {
        inside(CompletableFuture::join, stage);
    }

    /**
     * Makes this thread's wait run a stage. The waiting and the completing thread both take stages
     * from the future, so it gets two, and the completing thread is stuck in its first.
     */
    private static void inside(FutureCall wait, RedisLock.Task<Exception> stage) throws Exception {
        Thread waiter = Thread.currentThread();
        FutureTask<Void> once = new FutureTask<>(RedisLock.withoutResult(stage)::call);
        CompletableFuture<Void> ended = new CompletableFuture<>();
        Runnable onWaiterOnly =
                () -> {
                    if (waiter.equals(Thread.currentThread())) {
                        once.run();
                        ended.complete(null);
                    }
                    ended.join();
                };
        CompletableFuture<Void> future = new CompletableFuture<>();
        future.thenRun(onWaiterOnly);
        future.thenRun(onWaiterOnly);
        inThread(() -> {
            waitUntil("the wait has begun", () -> future.getNumberOfDependents() == 3);
            return future.complete(null);
        });
        wait.on(future);
        assertTrue(once.isDone(), "the wait ran no stage");
        once.get();
    }
}
