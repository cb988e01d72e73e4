package io.github.redislock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeoutException;

/** One sending of a request. */
final class Attempt {
    private enum State {
        QUEUED,
        SENT,
        DROPPED
    }

    final Request request;

    /** The sender's view. Cancelling it drops a request that has not been sent. */
    final CompletableFuture<Long> reply = new CompletableFuture<>();

    /**
     * The adapter's view. A request stays in flight until this completes, even if its sender has
     * left.
     */
    final CompletableFuture<Long> outcome = new CompletableFuture<>();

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

    void startTimeout() {
        Scheduler.unlessDone(
                outcome,
                Protocol.ATTEMPT_TIMEOUT,
                () -> fail(new TimeoutException("the request timed out")));
    }

    synchronized long sentAt() {
        return sentAt;
    }

    /**
     * Takes what a Redis client has returned or thrown. Only an integer or nil is a valid reply.
     */
    void complete(Object value, Throwable failure) {
        if (failure != null) {
            fail(failure);
        } else if (value == null || value instanceof Long) {
            outcome.complete((Long) value);
        } else {
            fail(LockException.unexpectedReply());
        }
    }

    void fail(Throwable failure) {
        boolean isWrapped = failure instanceof CompletionException && failure.getCause() != null;
        outcome.completeExceptionally(isWrapped ? failure.getCause() : failure);
    }
}
