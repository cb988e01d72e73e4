package io.github.redislock;

import io.github.redislock.internal.protocol.LockState;
import io.github.redislock.internal.protocol.Replies;
import io.github.redislock.internal.runtime.Log;

import java.time.Duration;
import java.util.Optional;
import java.util.OptionalLong;

/** One grant that {@link RedisLocks#inspect} has found. */
public final class LockHolder {
    final LockState.Holder found;

    LockHolder(LockState.Holder found) {
        this.found = found;
    }

    public String key() {
        return found.key().name();
    }

    public String owner() {
        return Replies.text(found.owner());
    }

    /** Returns nothing for a lock of other software, and for a reader over a quorum. */
    public OptionalLong token() {
        return found.token();
    }

    /** Returns nothing for a lock that never expires. */
    public Optional<Duration> timeLeft() {
        return found.timeLeft();
    }

    /** Returns how many permits of a semaphore the holder has, or 1 for any other lock. */
    public int permits() {
        return found.permits();
    }

    @Override
    public String toString() {
        return "LockHolder[owner=%s, token=%s, timeLeft=%s]"
                .formatted(Log.escape(owner()), token(), timeLeft());
    }
}
