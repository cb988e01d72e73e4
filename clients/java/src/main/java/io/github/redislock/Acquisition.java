package io.github.redislock;

import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import java.util.function.BiConsumer;

/**
 * One call that wants a lock.
 *
 * <p>It is a chain of steps, each started by the end of the one before, so it needs neither a
 * thread nor a mutex. Other threads only wake it or {@linkplain #abort abort} it.
 */
abstract class Acquisition {
    /** The grant, or nothing if the lock stayed busy. */
    final CompletableFuture<Optional<Grant>> result = new CompletableFuture<>();

    /**
     * Completes when the server has nothing of this acquisition but its result, or cleaning up was
     * given up.
     */
    final CompletableFuture<Void> settled = new CompletableFuture<>();

    final Caller caller;

    final Key key;
    final Terms terms;
    final long deadline;

    /** The last real cause, which the caller gets in place of the package's own timeout. */
    volatile Throwable lastFailure;

    private final Backend backend;
    private volatile CompletableFuture<?> step = CompletableFuture.completedFuture(null);

    /** The release of a grant whose caller was interrupted. Only that caller uses this field. */
    private CompletableFuture<?> givenBack = CompletableFuture.completedFuture(null);

    Acquisition(Backend backend, Key key, Terms terms, long wait) {
        this.backend = backend;
        this.key = key;
        this.terms = terms;
        caller = backend.newCaller();
        deadline = System.nanoTime() + Math.max(0, Math.min(wait, Protocol.FOREVER));
    }

    /** Takes the first step. */
    abstract void begin();

    /** Cleans up after a step that has thrown. */
    abstract void onBrokenStep();

    void start() {
        backend.keepConnectedUntil(settled);
        Scheduler.unlessDone(
                result,
                timeLeft() + Protocol.GRACE,
                () -> fail(new TimeoutException("the wait is over")));
        begin();
    }

    /** Fails the caller at once, unless it has its result, and cleans up in the background. */
    void abort(RuntimeException reason) {
        if (result.completeExceptionally(reason)) {
            step.cancel(false);
        }
    }

    /** Gives cleaning up a moment, since the caller may close its client next. */
    private void awaitSettled() {
        long timeout = Math.min(Protocol.CANCELLATION_GRACE, timeLeft() + Protocol.GRACE);
        CompletableFuture<Void> over =
                Scheduler.within(CompletableFuture.allOf(settled, givenBack), timeout);
        caller.serve(over);
        caller.leave();
        over.join();
    }

    /** Waits for the result. An interrupt stays pending. */
    Optional<Grant> await() {
        caller.serve(result);
        try {
            return result.join();
        } catch (CompletionException failed) {
            awaitSettled();
            throw Futures.fromHere((RuntimeException) failed.getCause());
        }
    }

    Optional<Grant> awaitInterruptibly() throws InterruptedException {
        try {
            caller.serveInterruptibly(result);
            result.get();
            // A grant by message can arrive before an interrupted thread has woken up.
            if (Thread.interrupted()) {
                throw new InterruptedException();
            }
        } catch (ExecutionException failed) {
            // Reported by await().
        } catch (InterruptedException interrupted) {
            abort(new CancellationException());
            if (!result.isCompletedExceptionally()) {
                result.join().ifPresent(this::giveBack);
            }
            awaitSettled();
            throw interrupted;
        }
        return await();
    }

    /** Whether the server may still have a place or a grant that the caller did not get. */
    boolean hasLeftovers() {
        return !givenBack.isDone() || result.isCompletedExceptionally() && !settled.isDone();
    }

    private void giveBack(Grant grant) {
        long end = System.nanoTime() + terms.ttl();
        givenBack =
                Retry.until(end, backend, () -> Request.release(grant), caller)
                        .exceptionally(failure -> null);
    }

    /** Returns false if the grant came too late for its lease or its caller. */
    boolean offer(Grant grant) {
        return !grant.times().isOver() && result.complete(Optional.of(grant));
    }

    /** Notes a grant that cannot be used, and fails the caller if there is no time for another. */
    void onLateGrant() {
        lastFailure =
                new LockException(
                        "the lease expired before the reply arrived: ttl is too short for this"
                                + " link",
                        null);
        if (Scheduler.isPast(deadline)) {
            fail(lastFailure);
        }
    }

    /**
     * Shortens a pause so that the last request goes out at the deadline. That one is retried until
     * the grace ends.
     */
    long untilDeadline(long pause) {
        long left = timeLeft();
        return left > 0 ? Math.min(pause, left) : pause;
    }

    void fail(Throwable failure) {
        Throwable earlier = lastFailure;
        Throwable cause =
                backend.realCause(
                        failure instanceof TimeoutException && earlier != null ? earlier : failure);
        abort(
                backend.isClientClosed()
                        ? new LockException.Closed(cause)
                        : LockException.explain(cause));
    }

    /** Continues when the future is done or the acquisition is aborted. */
    <T> void then(CompletableFuture<T> future, BiConsumer<T, Throwable> next) {
        step = future;
        if (result.isDone()) {
            future.cancel(false);
        }
        future.whenComplete(
                (value, failure) -> {
                    try {
                        next.accept(value, failure);
                    } catch (RuntimeException | Error broken) {
                        // A future would swallow this, and the caller would wait for ever.
                        abort(LockException.explain(broken));
                        onBrokenStep();
                    }
                });
    }

    long timeLeft() {
        return deadline - System.nanoTime();
    }
}
