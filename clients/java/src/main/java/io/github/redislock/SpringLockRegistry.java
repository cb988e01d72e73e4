package io.github.redislock;

import java.time.Duration;
import java.util.Objects;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import org.springframework.scheduling.TaskScheduler;

/** The locks of a process for Spring Integration, in place of its {@code RedisLockRegistry}. */
// The interfaces have a type parameter only since version 7. With one here, reflection fails on earlier versions.
@SuppressWarnings("rawtypes")
public final class SpringLockRegistry implements RenewableLockRegistry, ExpirableLockRegistry {
    private final RedisLocks locks;
    private final String registryKey;
    private final LockOptions options;

    /**
     * Creates a registry.
     *
     * @param registryKey stands before the name of each lock, with a colon between them
     */
    public SpringLockRegistry(RedisLocks locks, String registryKey, LockOptions options) {
        this.locks = Objects.requireNonNull(locks, "locks");
        this.registryKey = Objects.requireNonNull(registryKey, "registryKey");
        this.options = Objects.requireNonNull(options, "options");
    }

    @Override
    public RedisLock obtain(Object lockKey) {
        return locks.get(registryKey + ':' + lockKey, options);
    }

    @Override
    public void renewLock(Object lockKey) {
        renewLock(lockKey, options.ttl());
    }

    /**
     * Extends the lease of this thread's lock.
     *
     * @throws IllegalStateException if this thread does not hold the lock
     */
    @Override
    public void renewLock(Object lockKey, Duration ttl) {
        try {
            obtain(lockKey).extend(ttl);
        } catch (IllegalMonitorStateException | LockException.Lost notHeld) {
            throw new IllegalStateException("cannot renew: " + notHeld.getMessage(), notHeld);
        }
    }

    /** Does nothing: these locks are always renewed, on the package's timer. */
    @Override
    public void setRenewalTaskScheduler(TaskScheduler scheduler) {}

    /** Does nothing: the registry keeps nothing of a lock that is not held. */
    @Override
    public void expireUnusedOlderThan(long age) {}
}
