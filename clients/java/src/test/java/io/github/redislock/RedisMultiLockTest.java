package io.github.redislock;

import static io.github.redislock.ServerProcess.inThread;
import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;

/** How several keys meet a thread's other holds. The conformance suite covers the rest. */
@Timeout(60)
class RedisMultiLockTest {
    private final MemoryServer server = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(server);
    private final RedisMultiLock both = locks.getMultiLock(List.of("b", "a", "b"));
    private final AtomicInteger notices = new AtomicInteger();

    @Test
    void aKeyThatTheThreadHoldsIsReenteredAndStaysHeld() {
        RedisLock outer = locks.get("a");
        outer.lock();
        both.run(
                () -> {
                    both.onLost(notices::incrementAndGet);
                    both.run(() -> assertEquals(outer.token(), both.tokens().get("a")));
                    assertEquals(List.of("a", "b"), server.heldKeys());
                });
        assertEquals(List.of("a"), server.heldKeys());

        server.occupy("b");
        assertFalse(both.tryLock());
        assertEquals(1, outer.getHoldCount());

        server.revoke("a");
        assertEquals(0, notices.get());
        assertThrows(LockException.Lost.class, both::lock);
    }

    @Test
    void aLossIsToldOnceAndTheOtherKeysStayUntilUnlock() {
        RedisMultiLock three = locks.getMultiLock(List.of("a", "b", "c"));
        three.lock();
        three.onLost(notices::incrementAndGet);
        server.revoke("c");
        server.revoke("a");
        assertEquals(1, notices.get());
        assertFalse(three.isHeld());
        assertThrows(LockException.Lost.class, three::tokens);
        assertEquals(List.of("b"), server.heldKeys());

        assertThrows(LockException.Lost.class, three::unlock);
        assertEquals(List.of(), server.heldKeys());
        assertTrue(three.tryLock());
    }

    @Test
    void aLossThatOnlyTheReleaseFindsIsThrown() {
        both.lock();
        locks.forceRelease(locks.inspect("b").holders().get(0));
        assertThrows(LockException.Lost.class, both::unlock);
        assertEquals(List.of(), server.heldKeys());
    }

    @Test
    void aCycleWithAnotherThreadIsFoundAndLeavesNoKey() throws Exception {
        RedisMultiLock later = locks.getMultiLock(List.of("b", "c"));
        locks.get("a").lock();
        Future<?> other =
                inThread(() -> locks.get("c").call(() -> locks.get("a").call(() -> "done")));
        waitUntil("it waits", () -> locks.inspect("a").waiters() == 1);
        assertThrows(LockException.Deadlock.class, later::lock);
        assertEquals(List.of("a", "c"), server.heldKeys());
        locks.get("a").unlock();
        other.get();
    }

    @Test
    void workThatFailsOrNeverRunsLeavesNoKey() {
        assertThrows(ArithmeticException.class, () -> both.call(() -> 1 / notices.get()));
        server.occupy("b");
        assertThrows(LockException.Busy.class, () -> both.run(Duration.ZERO, () -> {}));
        assertEquals(List.of("b"), server.heldKeys());
    }

    @Test
    void misuseIsRefused() {
        assertThrows(IllegalArgumentException.class, () -> locks.getMultiLock(List.of()));
        assertThrows(
                IllegalArgumentException.class,
                () -> locks.getMultiLock(List.of("a"), LockOptions.DEFAULT.withShared()));
        both.lock();
        Future<?> stranger = inThread(both::tokens);
        assertInstanceOf(
                IllegalMonitorStateException.class,
                assertThrows(ExecutionException.class, stranger::get).getCause());
    }
}
