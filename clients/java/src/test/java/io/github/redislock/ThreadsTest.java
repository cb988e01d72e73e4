package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.driver.Application;
import io.github.redislock.driver.Settings;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** Threads that end, are interrupted, deadlock, or are told of a loss. */
@Timeout(120)
class ThreadsTest {
    private static final LockOptions SHORT = LockOptions.DEFAULT.withTtl(Duration.ofMillis(900));

    private final ServerProcess server = new ServerProcess();
    private final Application application =
            Application.open("jedis", Settings.standalone(server.port));
    private final RedisLocks locks = new RedisLocks(application.connector());

    ThreadsTest() throws Exception {}

    @AfterEach
    void close() {
        locks.close();
        application.close();
        server.close();
    }

    /** redisson#6198 */
    @Test
    void theLockOfAThreadThatHasEndedExpires() throws Exception {
        RedisLock lock = locks.get("k", SHORT);
        assertTrue(ServerProcess.inThread(() -> lock.tryLock(30, TimeUnit.SECONDS)).get());
        assertTrue(lock.tryLock(30, TimeUnit.SECONDS));
    }

    @Test
    void aLossThatUnlockFindsStartsNoListener() throws Exception {
        RedisLock lock = locks.get("k");
        AtomicInteger notices = new AtomicInteger();
        for (int round = 0; round < 20; round++) {
            lock.lock();
            lock.onLost(notices::incrementAndGet);
            server.call("DEL k");
            assertThrows(LockException.Lost.class, lock::unlock);
        }
        assertEquals(0, notices.get());
    }

    @Test
    void unlockWaitsForAListenerThatIsRunning() throws Exception {
        RedisLock lock = locks.get("k", SHORT);
        Thread holder = Thread.currentThread();
        CountDownLatch started = new CountDownLatch(1);
        lock.lock();
        lock.onLost(
                new FutureTask<>(
                        () -> {
                            started.countDown();
                            Thread.sleep(200);
                            holder.interrupt();
                            return null;
                        }));
        server.call("DEL k");
        started.await();
        assertThrows(LockException.Lost.class, lock::unlock);
        assertTrue(Thread.interrupted());
    }

    @Test
    void blockedListenersStopNeitherOtherNoticesNorUnlock() throws Exception {
        CountDownLatch told = new CountDownLatch(5);
        CompletableFuture<Void> end = new CompletableFuture<>();
        for (int number = 0; number < 5; number++) {
            RedisLock lock = locks.get("k" + number, SHORT);
            lock.lock();
            lock.onLost(
                    () -> {
                        told.countDown();
                        end.join();
                    });
        }
        server.call("FLUSHALL");
        told.await();
        assertThrows(LockException.Lost.class, locks.get("k0")::unlock);
        end.complete(null);
    }

    @Test
    void tryLockAnswersFalseInsteadOfADeadlock() throws Exception {
        RedisReadWriteLock a = locks.getReadWriteLock("a");
        RedisLock b = locks.get("b");
        a.readLock().lock();
        assertFalse(a.writeLock().tryLock(1, TimeUnit.HOURS));
        a.readLock().unlock();
        a.writeLock().lock();
        Future<Boolean> other =
                ServerProcess.inThread(
                        () -> {
                            b.lock();
                            return a.writeLock().tryLock(1, TimeUnit.MINUTES);
                        });
        ServerProcess.waitUntil("the other thread waits", () -> server.waiters("a") == 1);
        assertFalse(b.tryLock());
        assertFalse(b.tryLock(Long.MIN_VALUE, TimeUnit.DAYS));
        assertFalse(b.tryLock(1, TimeUnit.HOURS));
        assertThrows(
                LockException.Deadlock.class,
                b::lockInterruptibly,
                "the thread has kept its owner");
        a.writeLock().unlock();
        assertTrue(other.get());
    }

    @Test
    void anInterruptedWaiterLeavesNoPlaceWhenItsClientCloses() throws Exception {
        server.call("LOCK.ACQUIRE k other 600000");
        Thread waiter = Thread.currentThread();
        ServerProcess.inThread(
                () -> {
                    ServerProcess.waitUntil("it waits", () -> server.waiters("k") == 1);
                    waiter.interrupt();
                    return null;
                });
        assertThrows(InterruptedException.class, locks.get("k")::lockInterruptibly);
        locks.close();
        application.close();
        assertEquals(0, server.waiters("k"));
    }

    @Test
    void afterCloseAFreeLockWorksButNobodyWaits() throws Exception {
        server.call("LOCK.ACQUIRE busy other 600000");
        locks.close();
        locks.get("free").lock();
        locks.get("free").unlock();
        assertThrows(LockException.Closed.class, locks.get("busy")::lock);
    }
}
