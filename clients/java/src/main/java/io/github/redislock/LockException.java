package io.github.redislock;

/** A lock was not granted, or not kept. Failures of the Redis client are thrown as they are. */
@SuppressWarnings("serial")
public class LockException extends RuntimeException {
    public LockException(String message, Throwable cause) {
        super(message, cause);
    }

    /** The wait ended before the lock was granted, so the work did not run. */
    public static final class Busy extends LockException {
        public Busy(String key) {
            this(key, null);
        }

        /** The cause is the refusal of a server in its quiet time, or null. */
        Busy(String key, Throwable cause) {
            super("the lock " + key + " was not granted in time" + describePause(cause), cause);
        }

        private static String describePause(Throwable refusal) {
            return refusal == null
                    ? ""
                    : ": the server has paused new locks (" + refusal.getMessage() + ")";
        }
    }

    /** The {@link RedisLocks} or their Redis client were closed. */
    public static final class Closed extends LockException {
        public Closed(Throwable cause) {
            super("the locks or their Redis client are closed", cause);
        }
    }

    /** The lock is no longer held, so somebody else may have worked at the same time. */
    public static final class Lost extends LockException {
        public Lost(String key) {
            this(key, null);
        }

        /** The message ends with {@code why}, unless that is null. */
        public Lost(String key, String why) {
            super("the lock " + key + " was lost" + (why == null ? "" : ": " + why), null);
        }
    }

    /**
     * The thread would wait for itself: it shares the lock already, or the holder waits, maybe
     * through others, for a lock of this thread.
     */
    public static final class Deadlock extends LockException {
        public Deadlock(String message, Throwable cause) {
            super(message, cause);
        }
    }

    /** As many requests wait already as the server allows. */
    public static final class QueueFull extends LockException {
        public QueueFull(Throwable cause) {
            super(cause.getMessage(), cause);
        }
    }
}
