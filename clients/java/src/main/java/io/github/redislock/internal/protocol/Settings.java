package io.github.redislock.internal.protocol;

import java.time.Duration;
import java.util.Objects;

/**
 * The settings of one lock.
 *
 * @param limit how many may hold the lock; {@link Integer#MAX_VALUE} stands for any number
 */
public record Settings(
        Duration lease, Duration keep, int limit, boolean isFixed, Duration minimumHold) {
    public Settings {
        Objects.requireNonNull(minimumHold, "holdAtLeast must be a Duration, not null");
        if (minimumHold.isNegative() || minimumHold.compareTo(lease) > 0) {
            throw new IllegalArgumentException(
                    "holdAtLeast must be between zero and the ttl of %s, not %s"
                            .formatted(lease, minimumHold));
        }
    }

    /** Returns the lease in nanoseconds. */
    public long ttl() {
        return Protocol.nanos(lease);
    }

    public boolean hasMinimumHold() {
        return !minimumHold.isZero();
    }

    public Settings withFixedLease(Duration ttl) {
        return new Settings(ttl, keep, limit, true, minimumHold);
    }

    public Settings withMinimumHold(Duration time) {
        return new Settings(lease, keep, limit, isFixed, time);
    }
}
