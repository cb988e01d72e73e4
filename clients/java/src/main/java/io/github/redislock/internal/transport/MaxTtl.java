package io.github.redislock.internal.transport;

import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.OptionalLong;
import java.util.concurrent.TimeUnit;

/** What a session has learnt of the server's limit on leases, so that a lock stays two commands. */
public final class MaxTtl {
    private static final long MEMORY = TimeUnit.MINUTES.toNanos(1);

    private record Known(long limit, long until) {}

    private final Scheduler scheduler;
    private volatile Known known;

    MaxTtl(Scheduler scheduler) {
        this.scheduler = scheduler;
    }

    /** Applies the known limit, unless it is too short: then the server has to decide again. */
    public Settings applyTo(Settings settings) {
        Known last = known;
        boolean applies =
                settings.followsMaxTtl()
                        && last != null
                        && !scheduler.isPast(last.until)
                        && last.limit >= Protocol.nanos(settings.minimumHold());
        return applies ? settings.following(last.limit) : settings;
    }

    /**
     * Returns a shorter lease to ask for, if the failure refuses the last one as too long.
     *
     * @param shortest the least that is of use to the caller
     */
    public OptionalLong lower(Throwable failure, long asked, long shortest) {
        long limit = Errors.namedMaxTtl(failure).orElse(asked);
        if (limit >= asked || limit < Math.max(shortest, 1)) {
            return OptionalLong.empty();
        }
        known = new Known(limit, scheduler.now() + MEMORY);
        return OptionalLong.of(limit);
    }
}
