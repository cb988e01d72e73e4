package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

import java.util.List;

/**
 * Tests the uses of permits that are specific to Java. The conformance suite has the cases that all
 * packages share.
 */
@Timeout(60)
class PermitsTest {
    private final MemoryServer memory = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(memory);
    private final RedisLock gpus = locks.get("gpus", LockOptions.DEFAULT.withLimit(5));

    static class Trainer {
        @WithLock(value = "gpus", limit = 5, permits = 3)
        public void train(Runnable work) {
            work.run();
        }
    }

    @Test
    void aThreadReentersWithFewerPermitsButNotWithMore() {
        RedisLock three = gpus.withPermits(3);
        three.lock();
        three.run(() -> gpus.withPermits(2).run(this::assertThreeAreTaken));
        assertEquals(
                "cannot re-enter the lock gpus with 4 permits: this thread holds only 3",
                assertThrows(IllegalStateException.class, gpus.withPermits(4)::tryLock)
                        .getMessage());
        assertEquals(1, three.getHoldCount());
        assertThreeAreTaken();
        three.unlock();
        assertEquals(List.of(), memory.heldKeys());
    }

    @Test
    void anAnnotatedMethodTakesItsPermits() {
        try (AnnotationConfigApplicationContext context =
                new AnnotationConfigApplicationContext()) {
            context.registerBean(RedisLocks.class, () -> locks);
            context.register(WithLockAutoConfiguration.class, Trainer.class);
            context.refresh();
            context.getBean(Trainer.class).train(this::assertThreeAreTaken);
            assertEquals(List.of(), memory.heldKeys());
        }
    }

    private void assertThreeAreTaken() {
        assertTrue(gpus.withPermits(3).tryAcquire().isEmpty());
        gpus.withPermits(2).tryAcquire().orElseThrow().close();
    }
}
