package io.github.redislock;

import java.util.Map;

/** The lock of the innermost {@link WithLock} method that is running on this thread. */
public final class CurrentLock {
    private CurrentLock() {}

    /**
     * Returns the {@linkplain RedisLock#token() fencing token}.
     *
     * @throws LockException.Lost if the lock is no longer held
     * @throws IllegalStateException if no such method is running, or if it has several keys
     */
    public static long token() {
        Map<String, Long> tokens = tokens();
        if (tokens.size() > 1) {
            throw new IllegalStateException("the lock has several keys: use CurrentLock.tokens()");
        }
        return tokens.values().iterator().next();
    }

    /**
     * Returns the fencing token of each key.
     *
     * @throws LockException.Lost if any key is no longer held
     * @throws IllegalStateException if no such method is running
     */
    public static Map<String, Long> tokens() {
        return MethodHold.current().tokens();
    }
}
