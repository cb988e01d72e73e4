package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.Parameter;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.ValueSource;

/** What a lock is to the threads of a process. The conformance suite tests the rest. */
@ParameterizedClass
@ValueSource(strings = {"lettuce", "jedis"})
@Timeout(120)
class RedisLockTest {
    private static TestServer server;

    @Parameter
    private String client;

    private final ExecutorService otherThread = Executors.newSingleThreadExecutor();
    private RedisLocks locks;

    @BeforeAll
    static void startServer() throws Exception {
        server = new TestServer();
    }

    @AfterAll
    static void stopServer() {
        server.close();
    }

    @BeforeEach
    void connect() throws Exception {
        server.control.flushAll();
        locks = new RedisLocks(Connections.open(client, server.port));
    }

    @AfterEach
    void disconnect() {
        otherThread.shutdownNow();
        locks.close();
    }

    @Test
    void aThreadLocksAgainWhatItHolds() throws Exception {
        RedisLock lock = locks.get("k");
        lock.lock();
        long token = lock.token();
        assertTrue(locks.get("k").tryLock());
        assertEquals(token, lock.token());
        lock.unlock();
        assertFalse(otherThread.submit(() -> locks.get("k").tryLock()).get());
        lock.unlock();
        assertTrue(otherThread.submit(() -> locks.get("k").tryLock()).get());
    }

    @Test
    void onlyTheThreadThatHoldsALockUnlocksIt() throws Exception {
        RedisLock lock = locks.get("k");
        lock.lock();
        for (Runnable misuse : new Runnable[] {lock::unlock, lock::token, () -> lock.onLost(() -> {})}) {
            Future<?> other = otherThread.submit(misuse);
            ExecutionException failure = assertThrows(ExecutionException.class, other::get);
            assertEquals(IllegalMonitorStateException.class, failure.getCause().getClass());
        }
        lock.unlock();
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void readersShareALock() throws Exception {
        RedisReadWriteLock lock = locks.getReadWriteLock("k");
        lock.readLock().lock();
        lock.readLock().lock();
        assertFalse(otherThread.submit(() -> lock.writeLock().tryLock()).get());
        assertTrue(otherThread.submit(() -> lock.readLock().tryLock()).get());
        lock.readLock().unlock();
        lock.readLock().unlock();
        assertFalse(lock.writeLock().tryLock(), "the other thread still reads");
        otherThread.submit(lock.readLock()::unlock).get();
        assertTrue(lock.writeLock().tryLock());
    }

    @Test
    void aWriterCanReadAndUnlocksInAnyOrder() throws Exception {
        RedisReadWriteLock lock = locks.getReadWriteLock("k");
        List<RedisLock> both = List.of(lock.readLock(), lock.writeLock());
        for (RedisLock first : both) {
            lock.writeLock().lock();
            assertThrows(IllegalMonitorStateException.class, lock.readLock()::unlock);
            lock.readLock().lock();
            first.unlock();
            assertFalse(first.isHeldByCurrentThread());
            assertFalse(otherThread.submit(() -> lock.readLock().tryLock()).get());
            both.get(1 - both.indexOf(first)).unlock();
            assertFalse(server.control.exists("k"));
        }
    }

    @Test
    void aReaderCannotBecomeTheWriter() {
        RedisReadWriteLock lock = locks.getReadWriteLock("k");
        lock.readLock().lock();
        assertThrows(LockException.Deadlock.class, lock.writeLock()::lock);
        assertFalse(lock.writeLock().tryLock());
        assertThrows(IllegalMonitorStateException.class, lock.writeLock()::unlock);
        lock.readLock().unlock();
        lock.writeLock().lock();
    }

    @Test
    void aThreadTakesOnePermitOfASemaphore() throws Exception {
        RedisLock printers = locks.get("k", LockOptions.DEFAULT.withLimit(2));
        printers.lock();
        printers.lock();
        assertTrue(otherThread.submit(() -> printers.tryLock()).get());
        assertThrows(LockException.Deadlock.class, locks.get("k")::lock);
        CompletableFuture<Boolean> third = CompletableFuture.supplyAsync(printers::tryLock);
        assertFalse(third.get(), "both permits are taken");
        printers.unlock();
        printers.unlock();
        assertTrue(CompletableFuture.supplyAsync(printers::tryLock).get());
    }

    @Test
    void aThreadThatUnlocksOnlyWhatItHoldsCanLockALostLockAnew() throws Exception {
        RedisLock lock = locks.get("k");
        assertFalse(lock.isHeldByCurrentThread());
        locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofMillis(600))).lock();
        server.control.del("k");
        TestServer.waitUntil("the lock is lost", () -> !lock.isHeldByCurrentThread());
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        lock.lock();
        assertTrue(lock.isHeldByCurrentThread());
        assertFalse(otherThread.submit(lock::isHeldByCurrentThread).get());
        lock.unlock();
        assertFalse(lock.isHeldByCurrentThread());
    }

    @Test
    void aLostLockIsNoticedByWhateverTheThreadDoesWithIt() throws Exception {
        RedisLock lock = locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofMillis(600)));
        CountDownLatch told = new CountDownLatch(1);
        lock.lock();
        lock.onLost(told::countDown);
        server.control.del("k");
        assertTrue(told.await(60, TimeUnit.SECONDS));
        assertThrows(LockException.Lost.class, lock::token);
        assertThrows(LockException.Lost.class, lock::lock);
        assertThrows(LockException.Lost.class, lock::unlock);
        // It is a new lock after that.
        lock.lock();
        lock.unlock();
    }

    @Test
    void threadsThatWouldWaitForEachOtherAreToldSo() throws Exception {
        RedisLock a = locks.get("a");
        RedisLock b = locks.get("b");
        a.lock();
        Future<?> other = otherThread.submit(() -> {
            b.lock();
            a.lock();
            a.unlock();
            b.unlock();
        });
        TestServer.waitUntil("the other thread waits", () -> server.waiters("a") == 1);
        assertThrows(LockException.Deadlock.class, b::lock);
        a.unlock();
        other.get();
    }

    @Test
    void anInterruptedThreadLocksAllTheSame() {
        RedisLock lock = locks.get("k");
        Thread.currentThread().interrupt();
        lock.lock();
        assertTrue(Thread.interrupted(), "the thread is no longer interrupted");
        lock.unlock();
    }

    @Test
    void aThreadThatGaveUpCanAskAgain() throws Exception {
        RedisLock lock = locks.get("k");
        CompletableFuture<Thread> waiting = new CompletableFuture<>();
        lock.lock();
        Future<?> other = otherThread.submit(() -> {
            waiting.complete(Thread.currentThread());
            assertThrows(InterruptedException.class, lock::lockInterruptibly);
            lock.lock();
            lock.unlock();
        });
        TestServer.waitUntil("the other thread waits", () -> server.waiters("k") == 1);
        waiting.get().interrupt();
        lock.unlock();
        other.get();
    }

    @Test
    void anotherInstanceWithTheSameOwnerPrefixWaits() throws Exception {
        LockOptions options = LockOptions.DEFAULT.withOwner("worker-0");
        assertTrue(locks.get("k", options).tryLock(1, TimeUnit.MINUTES));
        try (RedisLocks restarted = new RedisLocks(Connections.open(client, server.port))) {
            RedisLock lock = restarted.get("k", options);
            Future<Boolean> waiter = otherThread.submit(() -> lock.tryLock(1, TimeUnit.MINUTES));
            ServerProcess.waitUntil("it waits", () -> server.waiters("k") == 1);
            locks.get("k").unlock();
            assertTrue(waiter.get());
            otherThread.submit(lock::unlock).get();
        }
    }

    @Test
    void badOptionsAreNamed() {
        LockOptions options = LockOptions.DEFAULT;
        Exception ttl = assertThrows(IllegalArgumentException.class, () -> options.withTtl(Duration.ofNanos(1)));
        assertTrue(ttl.getMessage().startsWith("ttl "), ttl.getMessage());
        Exception keep = assertThrows(IllegalArgumentException.class, () -> options.withKeep(Duration.ofSeconds(-1)));
        assertTrue(keep.getMessage().startsWith("keep "), keep.getMessage());
        assertThrows(IllegalArgumentException.class, () -> options.withLimit(0));
        assertThrows(UnsupportedOperationException.class, locks.get("k")::newCondition);
    }
}
