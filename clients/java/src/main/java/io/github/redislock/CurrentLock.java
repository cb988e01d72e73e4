package io.github.redislock;

import java.util.Map;

/**
 * Gives the code inside a {@link WithLock} method access to its lock. If several annotated methods
 * are running on this thread, the innermost one counts.
 */
public final class CurrentLock {
    private CurrentLock() {}

    /**
     * Returns the {@linkplain RedisLock#token() fencing token} of the method's lock.
     *
     * @throws LockException.Lost if the lock is no longer held
     * @throws IllegalStateException if no {@link WithLock} method is running on this thread, or if
     *     its lock has several keys
     */
    public static long token() {
        Map<String, Long> tokens = tokens();
        if (tokens.size() > 1) {
            throw new IllegalStateException("the lock has several keys: use CurrentLock.tokens()");
        }
        return tokens.values().iterator().next();
    }

    /**
     * Returns the fencing token of each key that the method has locked.
     *
     * @throws LockException.Lost if any key is no longer held
     * @throws IllegalStateException if no {@link WithLock} method is running on this thread
     */
    public static Map<String, Long> tokens() {
        return MethodHold.current().tokens();
    }
}
