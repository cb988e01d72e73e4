package io.github.redislock;

import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

import java.util.Objects;
import java.util.Optional;

/** Locks for ShedLock's {@code @SchedulerLock}, under the keys of its own Redis providers. */
public final class ShedLockProvider implements ExtensibleLockProvider {
    private final RedisLocks locks;
    private final String prefix;

    /** Uses the keys {@code job-lock:default:NAME}. */
    public ShedLockProvider(RedisLocks locks) {
        this(locks, "default");
    }

    /** Uses the keys {@code job-lock:ENVIRONMENT:NAME}. */
    public ShedLockProvider(RedisLocks locks, String environment) {
        this(locks, environment, "job-lock");
    }

    /** Uses the keys {@code PREFIX:ENVIRONMENT:NAME}. */
    public ShedLockProvider(RedisLocks locks, String environment, String keyPrefix) {
        this.locks = Objects.requireNonNull(locks, "locks");
        prefix =
                Objects.requireNonNull(keyPrefix, "keyPrefix")
                        + ':'
                        + Objects.requireNonNull(environment, "environment")
                        + ':';
    }

    @Override
    public Optional<SimpleLock> lock(LockConfiguration job) {
        return locks.get(prefix + job.getName())
                .withFixedLease(job.getLockAtMostFor())
                .withHoldAtLeast(job.getLockAtLeastFor())
                .tryAcquire()
                .map(handle -> new JobLock(handle, job));
    }

    private static final class JobLock extends AbstractSimpleLock {
        private final LockHandle handle;

        JobLock(LockHandle handle, LockConfiguration job) {
            super(job);
            this.handle = handle;
        }

        /** ShedLock expects no exception for a job that outlasts its lock. The loss is logged. */
        @Override
        protected void doUnlock() {
            handle.release();
        }

        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration job) {
            try {
                handle.extend(job.getLockAtMostFor());
            } catch (LockException.Lost lost) {
                return Optional.empty();
            }
            handle.lease.grant.term().holdAtLeast(job.getLockAtLeastFor());
            return Optional.of(new JobLock(handle, job));
        }
    }
}
