package io.github.redislock;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * The state of a lock at one moment.
 *
 * @param isShared whether readers or the holders of permits have it
 * @param timeLeft until it expires; empty if it is free or has no end
 * @param waiters how many requests wait; 0 over a quorum
 * @param holders the first 100 holders
 */
public record LockInfo(
        boolean isShared, Optional<Duration> timeLeft, long waiters, List<LockHolder> holders) {
    public boolean isLocked() {
        return !holders.isEmpty();
    }
}
