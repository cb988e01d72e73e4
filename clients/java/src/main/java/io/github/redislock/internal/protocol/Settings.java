package io.github.redislock.internal.protocol;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.TimeUnit;

/**
 * The settings of one lock.
 *
 * @param limit how many may hold the lock; {@link Integer#MAX_VALUE} stands for any number
 * @param permits how much of the limit one hold takes
 * @param maximumHold the nanoseconds after the grant at which the lock ends, or {@link
 *     Protocol#FOREVER}
 * @param failoverTimeout how long a try or a release goes on through a stall, or 0 if it is not set
 * @param followsMaxTtl whether the package may ask for less than the lease, and renew it, where the
 *     server allows no more
 * @param maxTtl the most that the package asks for, as far as it knows the server's limit
 * @param skipsIfBusy whether the caller drops its work without an error if the lock is busy
 */
public record Settings(
        Duration lease,
        Duration keep,
        int limit,
        int permits,
        boolean isFixed,
        Duration minimumHold,
        long maximumHold,
        long failoverTimeout,
        boolean followsMaxTtl,
        long maxTtl,
        boolean skipsIfBusy) {
    public Settings {
        requirePermits(permits, limit);
        Objects.requireNonNull(minimumHold, "holdAtLeast must be a Duration, not null");
        if (minimumHold.isNegative() || minimumHold.compareTo(lease) > 0) {
            throw new IllegalArgumentException(
                    "holdAtLeast must be between zero and the ttl of %s, not %s"
                            .formatted(lease, minimumHold));
        }
        if (Protocol.nanos(minimumHold) > maximumHold) {
            throw new IllegalArgumentException("holdAtLeast must not be longer than holdAtMost");
        }
        if (isFixed && maximumHold < Protocol.FOREVER) {
            throw new IllegalArgumentException(
                    "holdAtMost is for a renewed lock: a fixed lease ends by itself");
        }
    }

    /** Throws unless a lock with this limit can have a hold of this many permits. */
    public static void requirePermits(int permits, int limit) {
        if (permits < 1) {
            throw new IllegalArgumentException("permits must be at least 1, not " + permits);
        }
        if (permits > 1 && (limit == 1 || limit == Integer.MAX_VALUE)) {
            throw new IllegalArgumentException(
                    "permits are for a semaphore: set a limit of at least " + permits);
        }
        if (permits > limit) {
            throw new IllegalArgumentException(
                    "permits must be at most the limit of %d, not %d".formatted(limit, permits));
        }
    }

    /** Returns the settings of a renewed lock. */
    public static Settings of(Duration lease, Duration keep, int limit) {
        return new Settings(
                lease,
                keep,
                limit,
                1,
                false,
                Duration.ZERO,
                Protocol.FOREVER,
                0,
                false,
                Protocol.FOREVER,
                false);
    }

    /** Returns the nanoseconds that a request asks for. */
    public long ttl() {
        return Math.min(Protocol.nanos(lease), Math.min(maxTtl, maximumHold));
    }

    /** As {@link #ttl()}, without a cap that would hide an absurd lease from the server. */
    long ttlMillis() {
        return ttl() < Protocol.nanos(lease) ? Protocol.millis(ttl()) : lease.toMillis();
    }

    /** Returns how long the last request of an acquisition is repeated. */
    public long grace() {
        return Math.max(failoverTimeout, Protocol.GRACE);
    }

    public boolean hasMinimumHold() {
        return !minimumHold.isZero();
    }

    public boolean hasMaximumHold() {
        return maximumHold < Protocol.FOREVER;
    }

    public Settings withFixedLease(Duration ttl) {
        return new Settings(
                ttl,
                keep,
                limit,
                permits,
                true,
                minimumHold,
                maximumHold,
                failoverTimeout,
                false,
                maxTtl,
                skipsIfBusy);
    }

    public Settings withPermits(int count) {
        return new Settings(
                lease,
                keep,
                limit,
                count,
                isFixed,
                minimumHold,
                maximumHold,
                failoverTimeout,
                followsMaxTtl,
                maxTtl,
                skipsIfBusy);
    }

    public Settings withMinimumHold(Duration time) {
        return new Settings(
                lease,
                keep,
                limit,
                permits,
                isFixed,
                time,
                maximumHold,
                failoverTimeout,
                followsMaxTtl,
                maxTtl,
                skipsIfBusy);
    }

    public Settings withMaximumHold(Duration time) {
        return new Settings(
                lease,
                keep,
                limit,
                permits,
                isFixed,
                minimumHold,
                Protocol.nanos(time),
                failoverTimeout,
                followsMaxTtl,
                maxTtl,
                skipsIfBusy);
    }

    public Settings withFailoverTimeout(Duration timeout) {
        if (Objects.requireNonNull(timeout, "failoverTimeout must be a Duration, not null")
                .isNegative()) {
            throw new IllegalArgumentException("failoverTimeout must not be negative: " + timeout);
        }
        long nanos =
                Math.max(
                        Protocol.GRACE,
                        Math.min(TimeUnit.NANOSECONDS.convert(timeout), Protocol.FOREVER));
        return new Settings(
                lease,
                keep,
                limit,
                permits,
                isFixed,
                minimumHold,
                maximumHold,
                nanos,
                followsMaxTtl,
                maxTtl,
                skipsIfBusy);
    }

    public Settings skippingIfBusy(boolean skips) {
        return new Settings(
                lease,
                keep,
                limit,
                permits,
                isFixed,
                minimumHold,
                maximumHold,
                failoverTimeout,
                followsMaxTtl,
                maxTtl,
                skips);
    }

    /** Lets the lock follow the server's limit, which is known to be no more than the given one. */
    public Settings following(long newMaxTtl) {
        return new Settings(
                lease,
                keep,
                limit,
                permits,
                isFixed,
                minimumHold,
                maximumHold,
                failoverTimeout,
                true,
                newMaxTtl,
                skipsIfBusy);
    }
}
