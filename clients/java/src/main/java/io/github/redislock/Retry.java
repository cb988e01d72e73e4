package io.github.redislock;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;

/** Sends a request, and again after transient failures. */
final class Retry {
    /** The reply to the last attempt, and whether an earlier one may have run too. */
    record Result(Object reply, long sent, boolean mayBeRepeated) {}

    private final CompletableFuture<Result> result = new CompletableFuture<>();
    private final Backend backend;
    private final Supplier<Request> request;
    private final Caller caller;
    private final long end;
    private boolean mayBeRepeated;
    private volatile Attempt current;
    private volatile Throwable lastFailure;

    private Retry(Backend backend, Supplier<Request> request, Caller caller, long end) {
        this.backend = backend;
        this.request = request;
        this.caller = caller;
        this.end = end;
        backend.keepConnectedUntil(result);
    }

    /** Retries until a time by {@link System#nanoTime()}. The last attempt may outlast it. */
    static CompletableFuture<Result> until(
            long end, Backend backend, Supplier<Request> request, Caller caller) {
        Retry retry = new Retry(backend, request, caller, end);
        retry.send(0);
        return retry.result;
    }

    /** Blocks for the attempt timeout and the grace at most. */
    static Result call(Backend backend, Request request) {
        backend.requireBlockingAllowed();
        return Futures.await(
                backend,
                caller -> {
                    Retry retry =
                            new Retry(
                                    backend,
                                    () -> request,
                                    caller,
                                    System.nanoTime() + Protocol.CALL_TIMEOUT);
                    retry.send(0);
                    Scheduler.unlessDone(retry.result, Protocol.CALL_TIMEOUT, retry::giveUp);
                    return retry.result;
                });
    }

    private void send(int retries) {
        if (result.isDone()) {
            return;
        }
        Attempt attempt = backend.send(request.get(), caller);
        current = attempt;
        attempt.reply.whenComplete(
                (reply, failure) -> {
                    if (failure == null) {
                        result.complete(new Result(reply, attempt.sentAt(), mayBeRepeated));
                    } else if (backend.isTransient(failure) && !Scheduler.isPast(end)) {
                        lastFailure = failure;
                        mayBeRepeated |= attempt.mayHaveRun(failure);
                        Scheduler.after(backend.backoff(retries), () -> send(retries + 1));
                    } else {
                        result.completeExceptionally(failure);
                    }
                });
    }

    private void giveUp() {
        result.completeExceptionally(
                Objects.requireNonNullElse(
                        lastFailure, new TimeoutException("the request timed out")));
        current.reply.cancel(false);
    }
}
