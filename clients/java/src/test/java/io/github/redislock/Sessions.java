package io.github.redislock;

import io.github.redislock.internal.transport.Session;

import java.util.List;

/**
 * Lets tests in other packages create {@link RedisLocks} on their own {@link Session}, through the
 * package-private constructor.
 */
public final class Sessions {
    private Sessions() {}

    public static RedisLocks locksOn(Session session) {
        return new RedisLocks(session, List.of());
    }
}
