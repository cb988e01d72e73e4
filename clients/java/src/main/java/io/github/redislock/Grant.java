package io.github.redislock;

import java.time.Duration;

/**
 * A lock that the server has granted. Times are those of {@link System#nanoTime()}.
 *
 * @param end until when the lock is certainly held
 * @param renewalTime when the next renewal is due
 */
record Grant(Key key, String owner, long token, Duration ttl, long end, long renewalTime) {
    /** Returns the grant of a successful request that was sent at the given time. */
    static Grant since(long sent, Key key, String owner, long token, Duration ttl) {
        long length = Protocol.nanos(ttl);
        return new Grant(key, owner, token, ttl, sent + length, sent + length / 3);
    }

    /** Returns the grant after a successful renewal that was sent at the given time. */
    Grant renewed(long sent) {
        return since(sent, key, owner, token, ttl);
    }
}
