package io.github.redislock;

import io.github.redislock.internal.api.SpringDistributedLock;

import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import org.springframework.scheduling.TaskScheduler;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.Map;
import java.util.WeakHashMap;

/**
 * A registry for Spring Integration 7 with the leases and exceptions of its {@code
 * RedisLockRegistry}. {@link SpringLockRegistry} serves earlier versions too.
 */
public final class SpringDistributedLockRegistry
        implements RenewableLockRegistry<DistributedLock>, ExpirableLockRegistry<DistributedLock> {
    private final Duration expireAfter;
    private final SpringDistributedLock.Source source = this::lockOf;

    private final RedisLocks locks;
    private final String registryKey;
    private final SpringLockRegistry renewals;
    private final Map<DistributedLock, WeakReference<DistributedLock>> inUse = new WeakHashMap<>();
    private volatile boolean renews;

    /** Creates a registry whose locks expire after a minute. */
    public SpringDistributedLockRegistry(RedisLocks locks, String registryKey) {
        this(locks, registryKey, Duration.ofMinutes(1));
    }

    /**
     * Creates a registry.
     *
     * @param registryKey stands before the name of each lock, with a colon between them
     * @param expireAfter the lease of a lock that is not given one
     */
    public SpringDistributedLockRegistry(
            RedisLocks locks, String registryKey, Duration expireAfter) {
        renewals =
                new SpringLockRegistry(
                        locks, registryKey, LockOptions.DEFAULT.withTtl(expireAfter));
        this.locks = locks;
        this.registryKey = registryKey;
        this.expireAfter = expireAfter;
    }

    /** Returns the same object for a key for as long as the application refers to it. */
    @Override
    public synchronized DistributedLock obtain(Object lockKey) {
        DistributedLock fresh =
                new SpringDistributedLock(source, registryKey + ':' + lockKey, expireAfter);
        WeakReference<DistributedLock> reference = inUse.get(fresh);
        DistributedLock known = reference == null ? null : reference.get();
        if (known != null) {
            return known;
        }
        inUse.put(fresh, new WeakReference<>(fresh));
        return fresh;
    }

    @Override
    public void renewLock(Object lockKey) {
        renewals.renewLock(lockKey);
    }

    @Override
    public void renewLock(Object lockKey, Duration ttl) {
        renewals.renewLock(lockKey, ttl);
    }

    /** Turns renewal on for locks that are acquired from now on. It runs on the package's timer. */
    @Override
    public void setRenewalTaskScheduler(TaskScheduler scheduler) {
        renews = scheduler != null;
    }

    /** Does nothing: the garbage collector removes unused locks. */
    @Override
    public void expireUnusedOlderThan(long age) {}

    private RedisLock lockOf(String key, Duration ttl) {
        return renews
                ? locks.get(key, LockOptions.DEFAULT.withTtl(ttl))
                : locks.get(key).withFixedLease(ttl);
    }
}
