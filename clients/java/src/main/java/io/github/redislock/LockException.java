package io.github.redislock;

import java.util.concurrent.CancellationException;

/** A lock was not granted, or not kept. Failures of the Redis client are thrown as they are. */
@SuppressWarnings("serial")
public class LockException extends RuntimeException {
    LockException(String message, Throwable cause) {
        super(message, cause);
    }

    static LockException unexpectedReply() {
        return new LockException(
                "unexpected reply: a lock command answers an integer or nil", null);
    }

    /** Returns what the caller is to see of a failed command. */
    static RuntimeException explain(Throwable failure) {
        if (String.valueOf(failure.getMessage()).startsWith("ERR unknown command")) {
            String hint =
                    failure.getMessage().contains("'LOCK.Q")
                            ? "a coordinator needs libredis_quorum.so: "
                            : "";
            return new LockException(
                    "the redis-lock module is not loaded: " + hint + failure.getMessage(), failure);
        }
        if (failure instanceof Error) {
            return new LockException("the Redis client failed: " + failure, failure);
        }
        return switch (Protocol.code(failure)) {
            case "DEADLOCK" -> new Deadlock(failure.getMessage(), failure);
            case "QUEUEFULL" -> new QueueFull(failure);
            default ->
                    failure instanceof RuntimeException known
                                    && !(known instanceof CancellationException)
                            ? known
                            : new LockException("there is no answer from the server", failure);
        };
    }

    /** The wait ended before the lock was granted, so the work did not run. */
    public static final class Busy extends LockException {
        Busy(String key) {
            super("the lock " + key + " is busy", null);
        }
    }

    /** The {@link RedisLocks} or their Redis client were closed. */
    public static final class Closed extends LockException {
        Closed(Throwable cause) {
            super("the locks or their Redis client are closed", cause);
        }
    }

    /** The lock is no longer held, so somebody else may have worked at the same time. */
    public static final class Lost extends LockException {
        Lost(String key) {
            super("the lock " + key + " was lost", null);
        }
    }

    /**
     * The thread would wait for itself: it shares the lock already, or the holder waits, maybe
     * through others, for a lock of this thread.
     */
    public static final class Deadlock extends LockException {
        Deadlock(String message, Throwable cause) {
            super(message, cause);
        }
    }

    /** As many requests wait already as the server allows. */
    public static final class QueueFull extends LockException {
        QueueFull(Throwable cause) {
            super(cause.getMessage(), cause);
        }
    }
}
