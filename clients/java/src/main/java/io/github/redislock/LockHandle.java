package io.github.redislock;

import io.github.redislock.internal.api.HandleSource;
import io.github.redislock.internal.lease.ExportedLock;
import io.github.redislock.internal.lease.Extension;
import io.github.redislock.internal.lease.Guard;
import io.github.redislock.internal.lease.HoldObserver;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.Futures;
import io.github.redislock.internal.transport.Session;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;

/**
 * A held lock that belongs to no thread. Unless its lease is fixed, it is renewed until it is
 * released or exported.
 */
public final class LockHandle implements AutoCloseable {
    final Lease lease;

    private final Session session;

    LockHandle(Lease lease) {
        this.lease = lease;
        session = lease.session;
    }

    /**
     * Returns the fencing token.
     *
     * @throws LockException.Lost if the lock is no longer held
     */
    public long token() {
        lease.requireHeld();
        return lease.grant.token();
    }

    /** Returns whether the lock is held, by this process's clock and without a request. */
    public boolean isHeld() {
        return lease.isHeld();
    }

    /** Runs a task in another thread if the lock is lost before it is released or exported. */
    public void onLost(Runnable task) {
        lease.listeners.add(Objects.requireNonNull(task, "task"));
    }

    /**
     * Makes the lease end this long from now, which may be sooner than before, but not within the
     * minimum hold, nor after the maximum hold. A renewed lock goes on with this ttl.
     *
     * @throws LockException.Lost if the lock is no longer held
     */
    public void extend(Duration ttl) {
        LockOptions.requireMillisecond("ttl", ttl);
        extend(new Extension(Protocol.nanos(ttl), false, 0));
    }

    void extend(Extension extension) {
        session.requireBlockingAllowed();
        Futures.await(session, caller -> lease.extend(extension, caller));
    }

    /**
     * Runs a command on the lock's server, in one step with the check that the lock is held. It is
     * sent once: after a timeout or a broken connection it may or may not have run.
     *
     * @param keys follow the command and get the client's prefix. In a cluster they must be in the
     *     slot of the lock
     * @param arguments follow the keys: strings, numbers or byte arrays. MSET and MSETNX pair one
     *     with each key
     * @return the command's reply: null, a Long, a Double, a String, or a List of these
     * @throws LockException.Lost if the lock is no longer held, or if a crash of the server may
     *     have undone its earlier guarded writes. The command has not run then. Release as usual
     * @throws UnsupportedOperationException over a quorum, or with an application's own connector
     */
    public Object guard(String command, List<String> keys, Object... arguments) {
        return Guard.run(lease, command, keys, arguments);
    }

    /**
     * Ends this process's hold without releasing the lock. Pass the result to {@link
     * RedisLocks#resume} once, before the lease ends. Closing this handle afterwards does nothing.
     *
     * @throws LockException.Lost if the lock is no longer held
     * @throws IllegalStateException if the lock has a maximum hold
     */
    public String export() {
        if (lease.grant.term().hasMaximumHold) {
            throw new IllegalStateException(
                    "a lock with holdAtMost cannot be exported: the receiver would not know its"
                            + " limit");
        }
        session.requireBlockingAllowed();
        lease.observer().beforeCall();
        try {
            Futures.await(session, lease::export);
        } finally {
            lease.observer().afterCall();
        }
        return ExportedLock.format(session, lease.grant);
    }

    /**
     * Releases the lock, and returns whether it was held until then. Further calls send nothing. An
     * interrupted thread waits for a second at most, and the release goes on in the background.
     */
    public boolean release() {
        session.requireBlockingAllowed();
        lease.listeners.close();
        lease.observer().beforeCall();
        try {
            return lease.awaitRelease();
        } finally {
            lease.observer().afterCall();
        }
    }

    /** As {@link #release()}, without blocking. */
    public CompletableFuture<Boolean> releaseAsync() {
        lease.listeners.discard();
        HoldObserver observer = lease.observer();
        observer.beforeCall();
        CompletableFuture<Boolean> result =
                lease.release(Caller.NONE)
                        .handleAsync(
                                (wasHeld, failure) -> {
                                    observer.afterCall();
                                    if (failure != null) {
                                        throw session.explain(failure);
                                    }
                                    return wasHeld;
                                },
                                completion -> HandleSource.report(session.scheduler(), completion));
        // Cancelling result itself would skip afterCall, and the hold would have no event.
        return observer == HoldObserver.NONE ? result : result.copy();
    }

    /**
     * Releases the lock.
     *
     * @throws LockException.Lost if it was lost before, so that somebody else may have worked at
     *     the same time
     */
    @Override
    public void close() {
        if (!release()) {
            throw lease.lost();
        }
    }
}
