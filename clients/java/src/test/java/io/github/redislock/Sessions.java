package io.github.redislock;

import io.github.redislock.internal.transport.Session;

import java.util.List;

/** Gives tests in other folders the public classes on a session of their own. */
public final class Sessions {
    private Sessions() {}

    public static RedisLocks locksOn(Session session) {
        return new RedisLocks(session, List.of());
    }
}
