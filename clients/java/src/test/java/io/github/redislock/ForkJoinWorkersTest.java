package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;

/** How a {@link ForkJoinPool} grows, stops and interrupts while its worker waits for a lock. */
@Timeout(120)
class ForkJoinWorkersTest {
    private final MemoryServer server = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(server);
    private final RedisLock lock = locks.get("k");
    private final LockHandle held = lock.tryAcquire().orElseThrow();
    private final List<Thread> workers = new CopyOnWriteArrayList<>();
    private final List<Thread> interrupted = new CopyOnWriteArrayList<>();
    private ForkJoinPool pool = new ForkJoinPool(1, this::newWorker, null, false);

    @AfterEach
    void close() {
        locks.close();
        pool.shutdownNow();
    }

    @Test
    void thePoolAddsAWorkerForTheHolder() throws Exception {
        Future<String> waiter = startWaiter(() -> lock.call(() -> "done"));
        pool.execute(held::close);
        assertEquals("done", waiter.get(20, TimeUnit.SECONDS));
    }

    @Test
    void theWaiterOfACustomConnectorUsesUpNoSpareWorker() throws Exception {
        try (RedisLocks custom = new RedisLocks(new Forwarding(server))) {
            assertGetsTheLockOnTheOnlyWorker(custom.get("k"));
        }
    }

    @Test
    void aPoolAtItsLimitFailsNoCall() throws Exception {
        pool = new ForkJoinPool(1, this::newWorker, null, false, 1, 1, 1, null, 1, TimeUnit.DAYS);
        assertGetsTheLockOnTheOnlyWorker(lock);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aWorkerThatCannotStartFailsNoCall(boolean isAtThreadLimit) throws Exception {
        ForkJoinPool.ForkJoinWorkerThreadFactory onlyOne =
                owner -> {
                    if (workers.isEmpty()) {
                        return newWorker(owner);
                    }
                    if (isAtThreadLimit) {
                        throw new OutOfMemoryError("unable to create native thread");
                    }
                    throw new IllegalStateException("the factory is closed");
                };
        pool = new ForkJoinPool(1, onlyOne, null, false);
        assertGetsTheLockOnTheOnlyWorker(lock);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void lockSleepsThroughAnInterruptAndKeepsIt(boolean stopsPool) throws Exception {
        Future<Boolean> waiter = startWaiter(() -> lock.call(Thread::interrupted));
        interrupt(stopsPool);
        Thread worker = workers.get(0);
        // A thread cannot park while its interrupt is pending.
        waitUntil("the worker parks again", () -> !worker.isInterrupted() && isParked(worker));
        held.close();
        assertTrue(waiter.get());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void anInterruptEndsLockInterruptibly(boolean stopsPool) throws Exception {
        Future<Boolean> waiter =
                startWaiter(() -> {
                    assertThrows(InterruptedException.class, lock::lockInterruptibly);
                    return Thread.interrupted();
                });
        interrupt(stopsPool);
        assertFalse(waiter.get());
    }

    /** A stopped pool refuses a managed block with an {@link InterruptedException}. */
    @Test
    void lockWaitsOnAPoolThatHasAlreadyStopped() throws Exception {
        Future<String> waiter =
                startWaiter(() -> {
                    pool.shutdownNow();
                    return lock.call(() -> "done");
                });
        held.close();
        assertEquals("done", waiter.get());
    }

    private void assertGetsTheLockOnTheOnlyWorker(RedisLock wanted) throws Exception {
        Future<String> waiter = startWaiter(() -> wanted.call(() -> "done"));
        held.close();
        assertEquals("done", waiter.get());
        assertEquals(1, workers.size());
    }

    private void interrupt(boolean stopsPool) throws Exception {
        if (stopsPool) {
            pool.shutdownNow();
        } else {
            workers.get(0).interrupt();
        }
        // shutdownNow can return first and leave the interrupts to an idle worker.
        waitUntil("the worker is interrupted", () -> interrupted.contains(workers.get(0)));
    }

    /** Returns once the call is queued for the lock, and has parked or failed. */
    private <T> Future<T> startWaiter(Callable<T> call) throws Exception {
        FutureTask<T> task = new FutureTask<>(call);
        pool.execute(task);
        waitUntil("it is queued", () -> locks.inspect("k").waiters() == 1);
        waitUntil("it parks", () -> task.isDone() || isParked(workers.get(0)));
        return task;
    }

    private static boolean isParked(Thread thread) {
        return thread.getState() == Thread.State.WAITING;
    }

    private ForkJoinWorkerThread newWorker(ForkJoinPool owner) {
        ForkJoinWorkerThread worker =
                new ForkJoinWorkerThread(owner) {
                    @Override
                    public void interrupt() {
                        super.interrupt();
                        interrupted.add(this);
                    }
                };
        workers.add(worker);
        return worker;
    }
}
