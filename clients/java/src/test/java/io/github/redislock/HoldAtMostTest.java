package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import reactor.core.publisher.Mono;

import java.time.Duration;
import java.util.List;

/**
 * Tests the parts of the maximum hold that are specific to Java. The shared lease table tests its
 * requests.
 */
@Timeout(60)
class HoldAtMostTest {
    private static final Duration SECOND = Duration.ofSeconds(1);

    private final MemoryServer server = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(server);
    private final RedisLock lock = locks.get("k");

    @Test
    void neitherReentryNorAnExtensionMovesTheLimit() throws Exception {
        RedisLock limited = lock.withHoldAtMost(Duration.ofMinutes(1));
        limited.lock();
        lock.withHoldAtMost(Duration.ofHours(1)).run(() -> lock.extend(Duration.ofHours(1)));
        assertEquals(50, locks.inspect("k").timeLeft().orElseThrow().toSeconds(), 10);
        limited.unlock();
    }

    @Test
    void workThatHangsLosesTheLock() {
        Mono<Object> hanging =
                new ReactorLocks(locks).mono(lock.withHoldAtMost(SECOND), held -> Mono.never());
        assertThrows(LockException.Lost.class, hanging::block);
    }

    @Test
    void whatMakesNoSenseIsRefusedInEitherOrder() {
        List<Runnable> mistakes =
                List.of(
                        () -> lock.withHoldAtMost(Duration.ZERO),
                        () -> lock.withHoldAtMost(SECOND).withHoldAtLeast(SECOND.plusMillis(1)),
                        () -> lock.withHoldAtLeast(SECOND.plusMillis(1)).withHoldAtMost(SECOND),
                        () -> lock.withHoldAtMost(SECOND).withFixedLease(SECOND),
                        () -> lock.withFixedLease(SECOND).withHoldAtMost(SECOND));
        for (Runnable mistake : mistakes) {
            assertTrue(
                    assertThrows(IllegalArgumentException.class, mistake::run)
                            .getMessage()
                            .contains("holdAtMost"));
        }
        try (LockHandle handle =
                lock.withHoldAtMost(Duration.ofHours(1)).tryAcquire().orElseThrow()) {
            assertThrows(IllegalStateException.class, handle::export);
            assertTrue(handle.isHeld());
        }
    }
}
