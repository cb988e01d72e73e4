package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;

/** Tests how a limit and {@link LockOptions#withShared} combine. */
class LockOptionsTest {
    private static final LockOptions TWO = LockOptions.DEFAULT.withLimit(2);

    private final RedisLocks locks = new RedisLocks(new MemoryServer());

    @AfterEach
    void close() {
        locks.close();
    }

    @Test
    void sharingDoesNotDropALimit() {
        assertEquals(
                "withShared() would drop the limit of 2: remove withShared() for a semaphore, or"
                        + " withLimit() for any number of holders",
                assertThrows(IllegalStateException.class, TWO::withShared).getMessage());
        assertEquals(2, grantsOfFive(locks.get("semaphore", TWO)));
        assertEquals(5, grantsOfFive(locks.get("shared", LockOptions.DEFAULT.withShared())));
    }

    @Test
    void sharedOptionsMayBeSharedAgainAndGetALimit() {
        assertEquals(TWO, LockOptions.DEFAULT.withShared().withShared().withLimit(2));
    }

    @Test
    void aReadWriteLockIgnoresTheLimit() {
        assertEquals(5, grantsOfFive(locks.getReadWriteLock("prices", TWO).readLock()));
    }

    private static int grantsOfFive(RedisLock lock) {
        List<LockHandle> held =
                Stream.generate(lock::tryAcquire).limit(5).flatMap(Optional::stream).toList();
        held.forEach(LockHandle::close);
        return held.size();
    }
}
