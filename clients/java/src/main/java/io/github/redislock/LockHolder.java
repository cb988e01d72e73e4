package io.github.redislock;

import java.time.Duration;
import java.util.Optional;
import java.util.OptionalLong;

/** One grant that {@link RedisLocks#inspect} has found. */
public final class LockHolder {
    final Key key;

    /** Other software may use bytes that are not text. */
    final byte[] rawOwner;

    /** How many releases the server needs to end the grant. */
    final long holds;

    private final OptionalLong token;
    private final Optional<Duration> timeLeft;

    LockHolder(
            Key key, byte[] rawOwner, long holds, OptionalLong token, Optional<Duration> timeLeft) {
        this.key = key;
        this.rawOwner = rawOwner;
        this.holds = holds;
        this.token = token;
        this.timeLeft = timeLeft;
    }

    public String key() {
        return key.name();
    }

    public String owner() {
        return Replies.text(rawOwner);
    }

    /** Returns nothing for a lock of other software, and for a reader over a quorum. */
    public OptionalLong token() {
        return token;
    }

    /** Returns nothing for a lock that never expires. */
    public Optional<Duration> timeLeft() {
        return timeLeft;
    }

    @Override
    public String toString() {
        return "LockHolder[owner=%s, token=%s, timeLeft=%s]"
                .formatted(Log.escape(owner()), token, timeLeft);
    }
}
