package io.github.redislock;

import io.github.redislock.internal.api.SpringDistributedLock;

import org.springframework.integration.support.locks.DistributedLock;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;
import org.springframework.scheduling.TaskScheduler;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.WeakHashMap;

/**
 * A registry for Spring Integration 7 with the leases and exceptions of its {@code
 * RedisLockRegistry}. {@link SpringLockRegistry} serves earlier versions too.
 */
public final class SpringDistributedLockRegistry
        implements RenewableLockRegistry<DistributedLock>, ExpirableLockRegistry<DistributedLock> {
    private static final Duration DEFAULT_LEASE = Duration.ofMinutes(1);

    private final Duration expireAfter;
    private final SpringDistributedLock.Source source = this::lockOf;

    private final RedisLocks locks;
    private final String registryKey;

    private final Map<DistributedLock, WeakReference<DistributedLock>> inUse = new WeakHashMap<>();
    private volatile boolean renews;

    /** Creates a registry whose locks expire after a minute. */
    public SpringDistributedLockRegistry(RedisLocks locks, String registryKey) {
        this(locks, registryKey, DEFAULT_LEASE);
    }

    /**
     * Creates a registry.
     *
     * @param registryKey stands before the name of each lock, with a colon between them
     * @param expireAfter the lease of a lock that is not given one
     */
    public SpringDistributedLockRegistry(
            RedisLocks locks, String registryKey, Duration expireAfter) {
        LockOptions.requireMillisecond("ttl", expireAfter);
        this.locks = Objects.requireNonNull(locks, "locks");
        this.registryKey = Objects.requireNonNull(registryKey, "registryKey");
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
        renewLock(lockKey, expireAfter);
    }

    @Override
    public void renewLock(Object lockKey, Duration ttl) {
        try {
            lockOf(registryKey + ':' + lockKey, ttl).extend(ttl);
        } catch (IllegalMonitorStateException | LockException.Lost notHeld) {
            throw new IllegalStateException("cannot renew: " + notHeld.getMessage(), notHeld);
        }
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
        if (!renews) {
            return locks.get(key).withFixedLease(ttl);
        }
        RedisLock renewed = locks.get(key, LockOptions.DEFAULT.withTtl(ttl));
        return ttl == DEFAULT_LEASE ? renewed.followingMaxTtl() : renewed;
    }
}
