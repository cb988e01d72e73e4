package io.github.redislock.internal.adapter;

import io.github.redislock.LockException;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import java.net.ConnectException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;

/** One sending of a request. */
public final class Attempt {
    private static final long WATCH_INTERVAL = TimeUnit.MILLISECONDS.toNanos(100);

    private enum State {
        QUEUED,
        SENT,
        DROPPED
    }

    public final Request request;

    /** The sender's view. Cancelling it drops a request that has not been sent. */
    public final CompletableFuture<Object> reply = new CompletableFuture<>();

    /**
     * The adapter's view. A request stays in flight until this completes, even if its sender has
     * left.
     */
    public final CompletableFuture<Object> outcome = new CompletableFuture<>();

    /** The server's reply, even if it comes after the timeout. */
    public final CompletableFuture<Object> arrival = new CompletableFuture<>();

    /** When the request joined its queue, by a clock of that queue and under its mutex. */
    public long queuedAt;

    /** Brief work that {@link Adapter.Server#sendDirect} may do before it waits for the reply. */
    public Runnable whileInFlight = () -> {};

    /** Whether the request belongs to a blocking call, whose thread does nothing else meanwhile. */
    public boolean isAwaited;

    private final Scheduler scheduler;
    private State state = State.QUEUED;
    private long sentAt;
    private volatile boolean hasFailedProbe;

    public Attempt(Request request, Scheduler scheduler) {
        this.scheduler = scheduler;
        this.request = request;
    }

    /** Returns false if the request was dropped and must not be sent. */
    public synchronized boolean markSent() {
        if (state == State.QUEUED) {
            state = State.SENT;
            sentAt = scheduler.now();
        }
        return state == State.SENT;
    }

    /** Returns true if the server will never see the request. */
    public synchronized boolean dropIfUnsent() {
        if (state == State.QUEUED) {
            state = State.DROPPED;
        }
        return state == State.DROPPED;
    }

    /** Returns whether a request that failed or was cancelled may have reached the server. */
    public boolean mayHaveRun(Throwable failure) {
        return !dropIfUnsent()
                && !Errors.isFull(failure)
                && Errors.causes(failure).noneMatch(ConnectException.class::isInstance);
    }

    public void startTimeout() {
        failAfter(Protocol.ATTEMPT_TIMEOUT);
    }

    public void failAfter(long timeout) {
        scheduler.timeOut(
                outcome, timeout, () -> fail(new TimeoutException("the request timed out")));
    }

    /**
     * Watches the connection, since Lettuce keeps a request for the next one instead of failing it.
     */
    public void failWhen(BooleanSupplier isDisconnected) {
        if (outcome.isDone()) {
            return;
        }
        if (isDisconnected.getAsBoolean()) {
            fail(new TimeoutException("the connection is down"));
        } else {
            scheduler.after(WATCH_INTERVAL, () -> failWhen(isDisconnected));
        }
    }

    public synchronized boolean isSent() {
        return state == State.SENT;
    }

    public synchronized long sentAt() {
        return sentAt;
    }

    /** Takes what a Redis client has returned or thrown. */
    public void complete(Object value, Throwable failure) {
        if (failure != null) {
            fail(failure);
            return;
        }
        try {
            request.check(value);
            outcome.complete(value);
            arrival.complete(value);
        } catch (LockException unusable) {
            fail(unusable);
        }
    }

    /** Fails a blocked request with the failure of a probe, which is no reply to the request. */
    public void failByProbe(Throwable failure) {
        hasFailedProbe = true;
        fail(failure);
    }

    /** Returns whether the server has replied to this request, with a value or an error. */
    public boolean hasReply(Predicate<Throwable> isErrorReply) {
        Throwable failure = outcome.handle((value, thrown) -> thrown).getNow(null);
        return arrival.isDone()
                || (failure != null && !hasFailedProbe && isErrorReply.test(failure));
    }

    public void fail(Throwable failure) {
        outcome.completeExceptionally(Errors.unwrap(failure));
    }
}
