package io.github.redislock;

import io.github.redislock.internal.lease.Extension;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.lease.Term;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Episode;
import io.github.redislock.internal.runtime.Log;

import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;

/** Locks for ShedLock's {@code @SchedulerLock}, under the keys of its own Redis providers. */
public final class ShedLockProvider implements ExtensibleLockProvider {
    /** Outlasts a pause of ten seconds, and the longest back-off after it. */
    private static final Duration FAILOVER_TIMEOUT = Duration.ofSeconds(12);

    private final RedisLocks locks;
    private final String prefix;
    private final Duration failoverTimeout;
    private final Episode limited = new Episode();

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
        this(
                Objects.requireNonNull(locks, "locks"),
                Objects.requireNonNull(keyPrefix, "keyPrefix")
                        + ':'
                        + Objects.requireNonNull(environment, "environment")
                        + ':',
                FAILOVER_TIMEOUT);
    }

    private ShedLockProvider(RedisLocks locks, String prefix, Duration failoverTimeout) {
        this.locks = locks;
        this.prefix = prefix;
        this.failoverTimeout = failoverTimeout;
    }

    /**
     * Returns this provider with another time than 12 seconds for which a job waits for a stalled
     * server before it is skipped. Give jobs a {@code lockAtLeastFor} above it, or a host that was
     * held up may repeat a job that another has just finished.
     */
    public ShedLockProvider withFailoverTimeout(Duration timeout) {
        LockOptions.requireMillisecond("failoverTimeout", timeout);
        return new ShedLockProvider(locks, prefix, timeout);
    }

    @Override
    public Optional<SimpleLock> lock(LockConfiguration job) {
        String key = prefix + job.getName();
        try {
            return locks.get(key)
                    .withFixedLease(job.getLockAtMostFor())
                    .followingMaxTtl()
                    .withHoldAtLeast(job.getLockAtLeastFor())
                    .withFailoverTimeout(failoverTimeout)
                    .tryAcquire()
                    .map(handle -> hold(handle, job));
        } catch (RuntimeException failure) {
            Log.warn(key, "could not be acquired, so its job is skipped", Errors.describe(failure));
            throw failure;
        }
    }

    private SimpleLock hold(LockHandle handle, LockConfiguration job) {
        Term term = handle.lease.grant.term();
        if (term.isLimited() && limited.begin()) {
            Log.warn(
                    prefix + job.getName(),
                    "has a lockAtMostFor above the server's limit",
                    "a lease of %d ms is renewed instead, so a longer outage can start a second run"
                            .formatted(Protocol.millis(term.ttl())));
        }
        return new JobLock(handle, job);
    }

    private final class JobLock extends AbstractSimpleLock {
        private final LockHandle handle;

        JobLock(LockHandle handle, LockConfiguration job) {
            super(job);
            this.handle = handle;
        }

        /** ShedLock expects no exception for a job that outlasts its lock. The loss is logged. */
        @Override
        protected void doUnlock() {
            Lease lease = handle.lease;
            lease.session.requireBlockingAllowed();
            lease.observer().beforeCall();
            try {
                // The scheduler may have only this thread.
                lease.awaitRelease(Protocol.ATTEMPT_TIMEOUT);
            } catch (RuntimeException failure) {
                if (lease.isSettled()) {
                    throw failure;
                }
                Log.warn(
                        lease.grant.key().name(),
                        "is being released in the background",
                        Errors.describe(failure));
            } finally {
                lease.observer().afterCall();
            }
        }

        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration job) {
            LockOptions.requireMillisecond("ttl", job.getLockAtMostFor());
            try {
                handle.extend(
                        new Extension(
                                Protocol.nanos(job.getLockAtMostFor()),
                                true,
                                Protocol.nanos(job.getLockAtLeastFor())));
            } catch (LockException.Lost lost) {
                return Optional.empty();
            }
            handle.lease.grant.term().holdAtLeast(job.getLockAtLeastFor());
            return Optional.of(hold(handle, job));
        }
    }
}
