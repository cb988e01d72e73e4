package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** What only Java has to say when its server, or its own threads, stop. */
@Timeout(120)
class OutageTest {
    @AutoClose private final Warnings warnings = new Warnings();
    @AutoClose private final ServerProcess server = new ServerProcess();

    @AutoClose
    private final RedisLocks locks = new RedisLocks(Connections.open("jedis", server.port));

    OutageTest() throws Exception {}

    @Test
    void anInterruptedUnlockKeepsItsFlagAndGoesOnInTheBackground() throws Exception {
        RedisLock lock = locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofHours(1)));
        lock.lock();
        Thread.currentThread().interrupt();
        lock.unlock();
        assertTrue(Thread.interrupted());
        assertEquals(":0", server.call("EXISTS k"), "it waits for a server that answers");

        lock.lock();
        server.call("CONFIG SET min-replicas-to-write 1");
        Thread.currentThread().interrupt();
        lock.unlock();
        assertTrue(Thread.interrupted());
        server.call("CONFIG SET min-replicas-to-write 0");
        lock.run(() -> {});
    }

    @Test
    void aLockWhoseThreadHasEndedIsLogged() throws Exception {
        RedisLock lock = locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofSeconds(3)));
        assertTrue(ServerProcess.inThread(() -> lock.tryLock(1, TimeUnit.MINUTES)).get());
        warnings.await("lock \"k\" is no longer renewed: its thread ended");
    }

    @Test
    void onlyATtlThatWasNotSetFollowsTheLimit() throws Exception {
        server.call("CONFIG SET lock.max-ttl 10000");
        SpringLockRegistry registry =
                new SpringLockRegistry(locks, "orders", LockOptions.DEFAULT.withOwner("shop"));
        registry.obtain(17).run(() -> registry.renewLock(17));
        SpringDistributedLockRegistry distributed =
                new SpringDistributedLockRegistry(locks, "orders");
        distributed.setRenewalTaskScheduler(new ThreadPoolTaskScheduler());
        distributed.executeLocked(17, () -> distributed.renewLock(17));

        RedisLock explicit = locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofSeconds(30)));
        assertTrue(
                assertThrows(RuntimeException.class, explicit::lock)
                        .getMessage()
                        .contains("max-ttl"));
    }

    @Test
    void aQuorumOutlivesAChangeOfItsCoordinatorsPassword() throws Exception {
        try (ServerProcess coordinator = server.startCoordinator();
                RedisLocks quorum =
                        RedisLocks.quorum(List.of(Connections.open("lettuce", coordinator.port)))) {
            coordinator.call("CONFIG SET requirepass rotated");
            quorum.get("k").run(() -> assertEquals(":1", server.call("EXISTS k")));
        }
    }
}
