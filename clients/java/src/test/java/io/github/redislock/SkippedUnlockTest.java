package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.Lock;

/** Tests what a pooled thread sees if its previous task lost a lock and did not unlock it. */
@Timeout(60)
class SkippedUnlockTest {
    private final MemoryServer server = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(server);
    private final RedisLock one = locks.get("a");
    private final RedisMultiLock both = locks.getMultiLock(List.of("a", "b"));

    @ParameterizedTest
    @ValueSource(strings = {"one", "reader", "several"})
    void itIsToldOnceAndEachUnlockToComeThrows(String kind) {
        Lock lock =
                Map.of(
                                "one",
                                one,
                                "reader",
                                locks.getReadWriteLock("a").readLock(),
                                "several",
                                both)
                        .get(kind);
        lock.lock();
        lock.lock();
        server.revoke("a");

        assertThrows(LockException.Lost.class, lock::tryLock);
        assertEquals(List.of(), server.heldKeys());
        for (int task = 0; task < 3; task++) {
            assertTrue(lock.tryLock());
            assertTrue(server.heldKeys().contains("a"));
            lock.unlock();
            assertEquals(List.of(), server.heldKeys());
        }

        assertThrows(LockException.Lost.class, lock::unlock);
        assertThrows(LockException.Lost.class, lock::unlock);
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void outerWorkStillLearnsOfItsLossAfterInnerWorkHasLockedAnew() {
        RedisLock.Task<RuntimeException> outer =
                () -> {
                    server.revoke("a");
                    assertThrows(LockException.Lost.class, one::lock);
                    one.run(() -> assertEquals(1, one.getHoldCount()));
                    assertThrows(LockException.Lost.class, one::token);
                    assertEquals(0, one.getHoldCount());
                    assertFalse(one.isHeldByCurrentThread());
                };
        assertThrows(LockException.Lost.class, () -> one.run(outer));
        assertThrows(IllegalMonitorStateException.class, one::unlock);
    }

    @Test
    void severalLostKeysAreToldInOneGo() {
        both.lock();
        locks.get("b").lock();
        server.heldKeys().forEach(server::revoke);

        assertThrows(LockException.Lost.class, both::lock);
        both.run(() -> assertEquals(List.of("a", "b"), server.heldKeys()));
    }

    @Test
    void lockingOneLostKeyLeavesTheOthersToTheirWork() {
        both.lock();
        server.revoke("a");
        assertThrows(LockException.Lost.class, one::lock);
        one.lock();

        assertEquals(List.of("a", "b"), server.heldKeys());
        assertThrows(LockException.Lost.class, both::unlock);
        assertEquals(List.of("a"), server.heldKeys());
        one.unlock();
        assertThrows(IllegalMonitorStateException.class, one::unlock);
    }

    @Test
    void askingByRedissonsNameGivesUpTheOtherKeys() {
        assertFalse(both.isHeldByCurrentThread());
        both.lock();
        assertTrue(both.isHeldByCurrentThread());
        server.revoke("a");
        assertFalse(both.isHeld());
        assertEquals(List.of("b"), server.heldKeys());

        assertFalse(both.isHeldByCurrentThread());
        assertEquals(List.of(), server.heldKeys());
        both.run(() -> assertTrue(both.isHeldByCurrentThread()));
        assertThrows(LockException.Lost.class, both::unlock);
    }
}
