package io.github.redislock;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A lock for the threads of all processes that use the same server. The thread that holds it can
 * lock it again, and unlocks it as often.
 *
 * <p>It is granted in the order in which it was asked for. It stays held until it is unlocked, and
 * becomes free after {@link LockOptions#ttl()} when its thread or process is gone.
 */
public final class RedisLock implements Lock {
    private final RedisLocks locks;
    private final String key;
    private final LockOptions options;

    RedisLock(RedisLocks locks, String key, LockOptions options) {
        this.locks = locks;
        this.key = key;
        this.options = options;
    }

    /**
     * Waits until this thread holds the lock.
     *
     * @throws LockException.Lost if this thread held the lock already, but has lost it
     * @throws LockException.Deadlock if the holder waits for a lock of this thread, or if this
     *     thread shares the lock and asks for it with a lower {@linkplain LockOptions#limit()
     *     limit}
     * @throws LockException.QueueFull if too many wait for the lock
     * @throws LockException.Closed if the Redis client is closed, or if the locks are and this
     *     would wait
     * @throws IllegalStateException on an event loop of Lettuce, which must not block
     */
    @Override
    public void lock() {
        acquire(Protocol.FOREVER);
    }

    /** As {@link #lock()}, but an interrupted thread gives up. */
    @Override
    public void lockInterruptibly() throws InterruptedException {
        acquireInterruptibly(Protocol.FOREVER);
    }

    /** Takes the lock if nobody holds it or waits for it. */
    @Override
    public boolean tryLock() {
        try {
            return acquire(0);
        } catch (LockException.Deadlock deadlock) {
            return false;
        }
    }

    /**
     * As {@link #lockInterruptibly()}, but for no longer than the given time, and a second more if
     * the server is slow. Where waiting would be a deadlock, this returns false at once. {@link
     * Long#MAX_VALUE} counts as no time limit.
     */
    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        long wait = unit.toNanos(time);
        try {
            return acquireInterruptibly(wait);
        } catch (LockException.Deadlock deadlock) {
            if (wait == Long.MAX_VALUE) {
                throw deadlock;
            }
            return false;
        }
    }

    /**
     * Unlocks the lock once.
     *
     * @throws LockException.Lost if it was lost before, so that somebody else may have worked at
     *     the same time
     * @throws IllegalMonitorStateException if this thread has not locked it
     */
    @Override
    public void unlock() {
        ThreadHolds.Hold hold = hold();
        hold.entries().remove(Integer.valueOf(options.limit()));
        if (!hold.entries().isEmpty()) {
            return;
        }
        forget(hold);
        Caller caller = locks.transport.newCaller();
        CompletableFuture<Boolean> wasHeld = hold.lease().release(caller);
        caller.serve(wasHeld);
        caller.leave();
        try {
            if (!wasHeld.join()) {
                thread().changeOwner();
                throw new LockException.Lost(key);
            }
        } catch (CompletionException | CancellationException failed) {
            thread().changeOwner();
            throw LockException.explain(Objects.requireNonNullElse(failed.getCause(), failed));
        }
    }

    /**
     * Returns whether this thread has locked the lock and still holds it. A thread that learns in
     * this way that it has lost the lock does not unlock it, and can lock it anew.
     */
    public boolean isHeldByCurrentThread() {
        ThreadHolds.Hold hold = thread().byKey.get(key);
        if (hold != null && !hold.lease().isHeld()) {
            forget(hold);
            thread().changeOwner();
            return false;
        }
        return hold != null && hold.entries().contains(options.limit());
    }

    /** Throws an exception: there are no conditions between processes. */
    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a RedisLock has no conditions");
    }

    /**
     * Returns the fencing token: each grant of a lock has a higher one than those before. A
     * database that stores it with each write can refuse writes with a lower one.
     *
     * @throws LockException.Lost if the lock is no longer held
     * @throws IllegalMonitorStateException if this thread has not locked it
     */
    public long token() {
        return heldLease(hold()).token();
    }

    /**
     * Runs a task in another thread when this thread loses the lock before it unlocks it. No task
     * starts after {@link #unlock()}, which waits up to a second for one that is running.
     *
     * @throws IllegalMonitorStateException if this thread has not locked it
     */
    public void onLost(Runnable task) {
        hold().lease().listeners.add(Objects.requireNonNull(task, "task"));
    }

    private ThreadHolds thread() {
        return locks.threads.get();
    }

    private ThreadHolds.Hold hold() {
        ThreadHolds.Hold hold = thread().byKey.get(key);
        if (hold == null || !hold.entries().contains(options.limit())) {
            throw new IllegalMonitorStateException("this thread does not hold the lock " + key);
        }
        return hold;
    }

    private Lease heldLease(ThreadHolds.Hold hold) {
        if (!hold.lease().isHeld()) {
            throw new LockException.Lost(key);
        }
        return hold.lease();
    }

    private void forget(ThreadHolds.Hold hold) {
        thread().byKey.remove(key);
        hold.lease().listeners.close();
    }

    private boolean acquire(long wait) {
        return reenter() || finish(start(wait));
    }

    private boolean acquireInterruptibly(long wait) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        if (reenter()) {
            return true;
        }
        Acquisition acquisition = start(wait);
        try {
            acquisition.caller.serveInterruptibly(acquisition.result);
            acquisition.result.get();
        } catch (ExecutionException failed) {
            // Reported by finish().
        } catch (InterruptedException interrupted) {
            acquisition.abort(new CancellationException());
            if (acquisition.result.isCompletedExceptionally()) {
                leave(acquisition);
                throw interrupted;
            }
            // The reply was faster, so the interrupt is for the work.
            Thread.currentThread().interrupt();
        }
        return finish(acquisition);
    }

    /**
     * Adds an entry if the thread holds the lock. A lower limit is refused: more threads may be
     * inside already.
     */
    private boolean reenter() {
        ThreadHolds.Hold hold = thread().byKey.get(key);
        if (hold == null) {
            return false;
        }
        heldLease(hold);
        if (options.limit() < hold.grantedLimit()) {
            throw new LockException.Deadlock(
                    "this thread would wait for its own share of " + key, null);
        }
        hold.entries().add(options.limit());
        return true;
    }

    private Acquisition start(long wait) {
        if (locks.transport.adapter.isEventLoop()) {
            throw new IllegalStateException(
                    "a RedisLock would block Lettuce's event loop: lock it on another thread");
        }
        return locks.acquire(key, thread().owner(options), options, wait);
    }

    /** Waits for the result, and binds a grant to this thread. */
    private boolean finish(Acquisition acquisition) {
        acquisition.caller.serve(acquisition.result);
        Optional<Grant> grant;
        try {
            grant = acquisition.result.join();
        } catch (CompletionException failed) {
            leave(acquisition);
            RuntimeException cause = (RuntimeException) failed.getCause();
            if (cause instanceof LockException) {
                // It was created on a thread of the package, whose stack does not show the caller.
                cause.fillInStackTrace();
            }
            throw cause;
        }
        if (grant.isPresent()) {
            Lease lease = new Lease(locks.transport, grant.get());
            lease.renewWhile(Thread.currentThread()::isAlive);
            thread().byKey
                    .put(
                            key,
                            new ThreadHolds.Hold(
                                    lease,
                                    options.limit(),
                                    new ArrayList<>(List.of(options.limit()))));
        }
        return grant.isPresent();
    }

    private void leave(Acquisition failed) {
        if (!failed.awaitSettled()) {
            thread().changeOwner();
        }
    }
}
