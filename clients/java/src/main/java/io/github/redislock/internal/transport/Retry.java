package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Sends a request, and again after transient failures. */
public final class Retry {
    /** The reply to the last attempt, and whether an earlier one may have run too. */
    public record Result(Object reply, long sent, int retries, boolean mayBeRepeated) {}

    private final CompletableFuture<Result> result = new CompletableFuture<>();
    private final Session session;
    private final Scheduler scheduler;
    private final Supplier<Request> request;
    private final Caller caller;
    private final long end;
    private final long patience;
    private final Consumer<Throwable> onRetry;
    private boolean mayBeRepeated;
    private volatile Attempt current;
    private volatile Throwable lastFailure;

    private Retry(
            Session session,
            Supplier<Request> request,
            Caller caller,
            long end,
            long patience,
            Consumer<Throwable> onRetry) {
        this.onRetry = onRetry;
        this.session = session;
        scheduler = session.scheduler();
        this.request = request;
        this.caller = caller;
        this.end = end;
        this.patience = patience;
        session.keepConnectedUntil(result);
    }

    /** Retries until a time by {@link Scheduler#now()}. The last attempt may outlast it. */
    public static CompletableFuture<Result> until(
            long end, Session session, Supplier<Request> request, Caller caller) {
        return until(end, 0, session, request, caller, failure -> {});
    }

    /**
     * The listener learns of each failure that is retried.
     *
     * @param patience for how many nanoseconds the caller waits, or 0 if until the end
     */
    public static CompletableFuture<Result> until(
            long end,
            long patience,
            Session session,
            Supplier<Request> request,
            Caller caller,
            Consumer<Throwable> onRetry) {
        Retry retry = new Retry(session, request, caller, end, patience, onRetry);
        retry.send(0);
        return retry.result;
    }

    /** Blocks for the attempt timeout and the grace at most. */
    public static Result call(Session session, Request request) {
        session.requireBlockingAllowed();
        Scheduler scheduler = session.scheduler();
        return Futures.await(
                session,
                caller -> {
                    Retry retry =
                            new Retry(
                                    session,
                                    () -> request,
                                    caller,
                                    scheduler.now() + Protocol.CALL_TIMEOUT,
                                    0,
                                    failure -> {});
                    retry.send(0);
                    scheduler.timeOut(retry.result, Protocol.CALL_TIMEOUT, retry::giveUp);
                    return retry.result;
                });
    }

    private void send(int retries) {
        if (result.isDone()) {
            return;
        }
        Attempt attempt = attempt(retries);
        current = attempt;
        attempt.reply.whenComplete(
                (reply, failure) -> {
                    if (failure == null) {
                        result.complete(
                                new Result(reply, attempt.sentAt(), retries, mayBeRepeated));
                    } else if (session.isTransient(failure) && !scheduler.isPast(end)) {
                        lastFailure = Errors.after(lastFailure, failure);
                        onRetry.accept(failure);
                        mayBeRepeated |= attempt.mayHaveRun(failure);
                        scheduler.after(session.backoff(retries), () -> send(retries + 1));
                    } else {
                        result.completeExceptionally(Errors.after(lastFailure, failure));
                    }
                });
    }

    /** A silent coordinator has to leave some of the caller's time for the others. */
    private Attempt attempt(int retries) {
        if (patience > 0
                && session instanceof QuorumSession quorum
                && retries < quorum.count() - 1) {
            return quorum.send(request.get(), patience / quorum.count());
        }
        return session.send(request.get(), caller);
    }

    private void giveUp() {
        result.completeExceptionally(
                Objects.requireNonNullElse(
                        lastFailure, new TimeoutException("the request timed out")));
        current.reply.cancel(false);
    }
}
