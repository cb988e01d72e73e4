package io.github.redislock;

import static io.github.redislock.ServerProcess.inThread;
import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.Lock;

/** What only Java has. The conformance suite compares the rest with a real server. */
@Timeout(60)
class MemoryServerTest {
    private final MemoryServer server = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(server);

    @Test
    void theHolderKnowsOfItsLossWhenRevokeReturns() {
        RedisLock lock = locks.get("k");
        AtomicBoolean isTold = new AtomicBoolean();
        lock.lock();
        lock.onLost(() -> isTold.set(true));
        server.revoke("k");
        assertTrue(isTold.get());
        assertThrows(LockException.Lost.class, lock::token);
        assertThrows(LockException.Lost.class, lock::unlock);
    }

    @Test
    void everyReportOfALossSaysWhy() {
        for (Lock lock : List.of(locks.get("a"), locks.getMultiLock(List.of("a", "b")))) {
            lock.lock();
            lock.lock();
            server.revoke("a");
            // The first makes the thread give the lock up, and the others find only what it owes.
            for (Executable call : List.<Executable>of(lock::lock, lock::unlock, lock::unlock)) {
                String message = assertThrows(LockException.Lost.class, call).getMessage();
                assertTrue(message.endsWith("was lost: the server no longer has it"), message);
            }
            assertThrows(IllegalMonitorStateException.class, lock::unlock);
        }
    }

    @Test
    void theHolderOfSeveralKeysKnowsOfItsLossWhenRevokeReturns() {
        RedisMultiLock both = locks.getMultiLock(List.of("a", "b"));
        for (String key : List.of("a", "b")) {
            AtomicBoolean isTold = new AtomicBoolean();
            both.lock();
            both.onLost(() -> isTold.set(true));
            server.revoke(key);
            assertTrue(isTold.get());
            assertFalse(both.isHeldByCurrentThread());
        }
    }

    @Test
    void threadsDoNotGrowWithTheNumberOfServers() {
        int before = Thread.activeCount();
        for (int test = 0; test < 400; test++) {
            new RedisLocks(new MemoryServer()).get("k").run(() -> {});
        }
        assertTrue(Thread.activeCount() - before < 10);
    }

    @Test
    void locksOnOneServerActAsProcessesAndTwoServersShareNothing() throws Exception {
        locks.get("k").lock();
        assertTrue(new RedisLocks(new MemoryServer()).get("k").tryLock());
        try (RedisLocks other = new RedisLocks(server)) {
            assertFalse(other.get("k").tryLock());
        }
        Future<LockHandle> waiter = new RedisLocks(server).get("k").acquireAsync();
        waitUntil("it waits", () -> locks.inspect("k").waiters() == 1);
        locks.get("k").unlock();
        waiter.get().close();
        assertEquals(List.of(), server.heldKeys());
    }

    @Test
    void threadsExcludeEachOther() throws Exception {
        List<Long> tokens = new ArrayList<>();
        RedisLock lock = locks.get("k");
        List<Future<?>> workers = new ArrayList<>();
        for (int worker = 0; worker < 8; worker++) {
            workers.add(
                    inThread(
                            () -> {
                                for (int round = 0; round < 100; round++) {
                                    lock.run(() -> tokens.add(lock.token()));
                                }
                                return null;
                            }));
        }
        for (Future<?> worker : workers) {
            worker.get();
        }
        assertEquals(800, tokens.size());
        assertEquals(tokens.stream().distinct().sorted().toList(), tokens);
    }

    @Test
    void aCycleOfThreadsIsADeadlock() throws Exception {
        locks.get("a").lock();
        Future<?> other =
                inThread(() -> locks.get("b").call(() -> locks.get("a").call(() -> "done")));
        waitUntil("it waits", () -> locks.inspect("a").waiters() == 1);
        assertThrows(LockException.Deadlock.class, locks.get("b")::lock);
        locks.get("a").unlock();
        assertEquals("done", other.get());
    }

    @Test
    void theRegistryOfSpringIntegrationWorks() {
        SpringLockRegistry registry = new SpringLockRegistry(locks, "orders", LockOptions.DEFAULT);
        registry.obtain(17)
                .run(
                        () -> {
                            registry.renewLock(17, Duration.ofHours(1));
                            assertEquals(List.of("orders:17"), server.heldKeys());
                            assertEquals(
                                    59,
                                    locks.inspect("orders:17")
                                            .timeLeft()
                                            .orElseThrow()
                                            .minusMillis(1)
                                            .toMinutes());
                        });
        assertEquals(List.of(), server.heldKeys());
    }
}
