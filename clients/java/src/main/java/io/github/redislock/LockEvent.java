package io.github.redislock;

import java.time.Duration;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * The end of an acquisition or of a hold, as a {@linkplain RedisLocks#addListener listener}
 * receives it. A lock on several keys has events for each key. Re-entries, renewals and extensions
 * have no events.
 */
public sealed interface LockEvent {
    /** Returns the name of the lock, without the key prefix of the Redis client. */
    String key();

    /**
     * An attempt to acquire a lock, or to resume a handle, has ended.
     *
     * @param waited how long the attempt took, including its requests to the server
     * @param token the fencing token, if the lock was granted
     * @param error the exception, if the outcome is {@code DEADLOCK} or {@code ERROR}
     */
    record Acquisition(
            String key,
            Duration waited,
            OptionalLong token,
            Outcome outcome,
            Optional<Throwable> error)
            implements LockEvent {
        /** How an acquisition ended. */
        public enum Outcome {
            /** The caller has the lock. Exactly one {@link Hold} event follows. */
            GRANTED,
            /** The wait ended before the server granted the lock. */
            BUSY,
            /** The server refused the request because waiting would never end. */
            DEADLOCK,
            /** The waiting thread was interrupted, or the future or subscription was cancelled. */
            CANCELLED,
            /** Any other failure, such as an outage, a full queue or closed {@link RedisLocks}. */
            ERROR
        }
    }

    /**
     * This process no longer holds a lock that it was granted.
     *
     * @param held the time from the grant to the end of the hold
     * @param token the fencing token of the grant
     * @param cause why the lock was lost or abandoned, and empty for the other outcomes
     */
    record Hold(String key, Duration held, long token, Outcome outcome, Optional<String> cause)
            implements LockEvent {
        /** How a hold ended. */
        public enum Outcome {
            /** The lock was held until its release. */
            RELEASED,
            /** The lock ended before its release, so another holder may have had it meanwhile. */
            LOST,
            /** {@link LockHandle#export()} has passed the lock on. */
            EXPORTED,
            /**
             * The holding thread ended without unlocking, or the release failed with an error. The
             * lock is no longer renewed, and stays taken until its lease expires.
             */
            ABANDONED
        }
    }
}
