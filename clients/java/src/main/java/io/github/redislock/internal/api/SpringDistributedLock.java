package io.github.redislock.internal.api;

import io.github.redislock.LockException;
import io.github.redislock.RedisLock;

import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.support.locks.DistributedLock;

import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;

/** Gives a {@link RedisLock} the behaviour that users of Spring's own registry rely on. */
public record SpringDistributedLock(Source registry, String key, Duration expireAfter)
        implements DistributedLock {
    /** Makes a lock with the kind of lease that the registry has at this moment. */
    public interface Source {
        RedisLock lockOf(String key, Duration ttl);
    }

    private interface Entry<E extends Exception> {
        boolean enter(RedisLock lock) throws E;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof SpringDistributedLock that
                && registry == that.registry
                && key.equals(that.key)
                && expireAfter.equals(that.expireAfter);
    }

    @Override
    public int hashCode() {
        return key.hashCode();
    }

    @Override
    public void lock() {
        lock(expireAfter);
    }

    @Override
    public void lock(Duration ttl) {
        require(
                enter(
                        ttl,
                        lock -> {
                            lock.lock();
                            return true;
                        }));
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        require(tryLock(Long.MAX_VALUE, TimeUnit.NANOSECONDS));
    }

    @Override
    public boolean tryLock() {
        return enter(expireAfter, RedisLock::tryLock);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        return enter(expireAfter, lock -> lock.tryLock(time, unit));
    }

    @Override
    public boolean tryLock(Duration wait, Duration ttl) throws InterruptedException {
        return enter(
                ttl,
                lock -> lock.tryLock(TimeUnit.NANOSECONDS.convert(wait), TimeUnit.NANOSECONDS));
    }

    /** The messages begin like Spring's, since applications match them. */
    @Override
    public void unlock() {
        try {
            registry.lockOf(key, expireAfter).unlock();
        } catch (IllegalMonitorStateException notHeld) {
            throw new IllegalStateException("You do not own lock at " + key, notHeld);
        } catch (LockException.Lost lost) {
            throw new ConcurrentModificationException(
                    "Lock was released in the store due to expiration. Key: " + key, lost);
        }
    }

    @Override
    public Condition newCondition() {
        return registry.lockOf(key, expireAfter).newCondition();
    }

    private <E extends Exception> boolean enter(Duration ttl, Entry<E> entry) throws E {
        RedisLock lock = registry.lockOf(key, ttl);
        try {
            // Spring's leader election keeps its lease alive by re-entering.
            if (lock.getHoldCount() > 0) {
                lock.extend(ttl);
            }
            return entry.enter(lock);
        } catch (LockException.Lost lost) {
            // Asking makes the thread forget the lost hold, so that its next call can succeed.
            return lock.isHeldByCurrentThread();
        } catch (RuntimeException failure) {
            throw cannotAcquire(failure);
        }
    }

    private void require(boolean hasEntered) {
        if (!hasEntered) {
            throw cannotAcquire(new LockException.Lost(key));
        }
    }

    private CannotAcquireLockException cannotAcquire(RuntimeException cause) {
        return new CannotAcquireLockException("cannot acquire the lock " + key, cause);
    }
}
