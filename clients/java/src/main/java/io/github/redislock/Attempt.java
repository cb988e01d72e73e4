package io.github.redislock;

import java.net.ConnectException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;

/** One sending of a request. */
final class Attempt {
    private static final long WATCH_INTERVAL = TimeUnit.MILLISECONDS.toNanos(100);

    private enum State {
        QUEUED,
        SENT,
        DROPPED
    }

    final Request request;

    /** The sender's view. Cancelling it drops a request that has not been sent. */
    final CompletableFuture<Object> reply = new CompletableFuture<>();

    /**
     * The adapter's view. A request stays in flight until this completes, even if its sender has
     * left.
     */
    final CompletableFuture<Object> outcome = new CompletableFuture<>();

    /** The server's reply, even if it comes after the timeout. */
    final CompletableFuture<Object> arrival = new CompletableFuture<>();

    private State state = State.QUEUED;
    private long sentAt;

    Attempt(Request request) {
        this.request = request;
    }

    /** Returns false if the request was dropped and must not be sent. */
    synchronized boolean markSent() {
        if (state == State.QUEUED) {
            state = State.SENT;
            sentAt = System.nanoTime();
        }
        return state == State.SENT;
    }

    /** Returns true if the server will never see the request. */
    synchronized boolean dropIfUnsent() {
        if (state == State.QUEUED) {
            state = State.DROPPED;
        }
        return state == State.DROPPED;
    }

    /** Returns whether a request that failed or was cancelled may have reached the server. */
    boolean mayHaveRun(Throwable failure) {
        return !dropIfUnsent()
                && Protocol.causes(failure).noneMatch(ConnectException.class::isInstance);
    }

    void startTimeout() {
        failAfter(Protocol.ATTEMPT_TIMEOUT);
    }

    void failAfter(long timeout) {
        Scheduler.unlessDone(
                outcome, timeout, () -> fail(new TimeoutException("the request timed out")));
    }

    /**
     * Watches the connection, since Lettuce keeps a request for the next one instead of failing it.
     */
    void failWhen(BooleanSupplier isDisconnected) {
        if (outcome.isDone()) {
            return;
        }
        if (isDisconnected.getAsBoolean()) {
            fail(new TimeoutException("the connection is down"));
        } else {
            Scheduler.after(WATCH_INTERVAL, () -> failWhen(isDisconnected));
        }
    }

    synchronized long sentAt() {
        return sentAt;
    }

    /** Takes what a Redis client has returned or thrown. */
    void complete(Object value, Throwable failure) {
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

    void fail(Throwable failure) {
        outcome.completeExceptionally(Futures.unwrap(failure));
    }
}
