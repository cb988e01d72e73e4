package io.github.redislock;

import java.time.Duration;
import java.util.Objects;

/**
 * The settings of a lock. They are not all in {@link LockOptions}, because more components would
 * break the patterns and bindings that applications have for that record.
 */
record Terms(LockOptions options, boolean isFixed, Duration minimumHold) {
    Terms {
        Objects.requireNonNull(minimumHold, "holdAtLeast must be a Duration, not null");
        if (minimumHold.isNegative() || minimumHold.compareTo(options.ttl()) > 0) {
            throw new IllegalArgumentException(
                    "holdAtLeast must be between zero and the ttl of %s, not %s"
                            .formatted(options.ttl(), minimumHold));
        }
    }

    /** Returns the lease in nanoseconds. */
    long ttl() {
        return Protocol.nanos(options.ttl());
    }

    boolean hasMinimumHold() {
        return !minimumHold.isZero();
    }
}
