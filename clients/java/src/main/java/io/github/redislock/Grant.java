package io.github.redislock;

import java.time.Duration;

/** A lock that the server has granted, and the end of its lease by {@link System#nanoTime()}. */
record Grant(Key key, String owner, long token, Duration ttl, long end) {
    /** Returns the grant after a successful renewal that was sent at the given time. */
    Grant renewed(long sent) {
        return new Grant(key, owner, token, ttl, sent + Protocol.nanos(ttl));
    }

    /** Returns the time at which a third of the lease is over. */
    long renewalTime() {
        return end - Protocol.nanos(ttl) / 3 * 2;
    }
}
