package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

import java.time.Duration;
import java.util.ConcurrentModificationException;

@Timeout(120)
class SpringDistributedLockRegistryTest {
    private final ServerProcess server = new ServerProcess();
    private final RedisLocks locks = new RedisLocks(Connections.open("jedis", server.port));
    private final SpringDistributedLockRegistry registry =
            new SpringDistributedLockRegistry(locks, "orders");
    private final DistributedLock lock = registry.obtain(17);

    SpringDistributedLockRegistryTest() throws Exception {}

    @AfterEach
    void close() {
        locks.close();
        server.close();
    }

    @Test
    void aLeaseExpiresAndFailuresHaveSpringsTypes() throws Exception {
        assertSame(lock, registry.obtain("17"));
        assertThrows(IllegalStateException.class, lock::unlock);
        lock.lock(Duration.ofSeconds(1));
        ServerProcess.waitUntil("it expires", () -> server.timeLeft("orders:17") == -2);
        assertThrows(ConcurrentModificationException.class, lock::unlock);
        server.call("RPUSH orders:17 element");
        assertThrows(CannotAcquireLockException.class, lock::lock);
    }

    @Test
    void reentryRestartsTheLeaseAndReportsALossOnce() throws Exception {
        lock.lock();
        lock.lock(Duration.ofHours(1));
        assertTrue(server.timeLeft("orders:17") > 60_000);
        server.call("DEL orders:17");
        assertFalse(lock.tryLock());
        lock.lock();
        lock.unlock();
        assertEquals(":0", server.call("EXISTS orders:17"));
    }

    @Test
    void aSchedulerTurnsRenewalOn() throws Exception {
        registry.setRenewalTaskScheduler(new ThreadPoolTaskScheduler());
        lock.lock(Duration.ofSeconds(4));
        String expiry = server.call("PEXPIRETIME orders:17");
        ServerProcess.waitUntil(
                "the lease changes", () -> !server.call("PEXPIRETIME orders:17").equals(expiry));
        lock.unlock();
    }
}
