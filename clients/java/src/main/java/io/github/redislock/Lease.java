package io.github.redislock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** A held lock, until it is released, exported or lost. It belongs to no thread. */
final class Lease {
    final LossListeners listeners = new LossListeners();
    final Backend backend;
    final Grant grant;

    private final LeaseTimes times;

    /** Whether the lock was held until its release or export. */
    private final CompletableFuture<Boolean> outcome = new CompletableFuture<>();

    /** The end of the last operation that {@link #inTurn} has accepted. */
    private final AtomicReference<CompletableFuture<Void>> lastTurn =
            new AtomicReference<>(CompletableFuture.completedFuture(null));

    private final AtomicBoolean isEnding = new AtomicBoolean();
    private final AtomicBoolean isRenewing = new AtomicBoolean();
    private final BooleanSupplier isWanted;
    private volatile boolean isAbandoned;
    private volatile String expiryCause = "no reply from the server";
    private Future<?> timer = CompletableFuture.completedFuture(null);
    private volatile Attempt renewal;
    private int failedRenewals;

    private Lease(Backend backend, Grant grant, BooleanSupplier isWanted) {
        this.backend = backend;
        this.grant = grant;
        this.isWanted = isWanted;
        times = grant.times();
    }

    /** Puts a grant on the scheduler, which renews it while it is wanted and notices its end. */
    static Lease start(Backend backend, Grant grant, BooleanSupplier isWanted) {
        Lease lease = new Lease(backend, grant, isWanted);
        backend.keepConnectedUntil(lease.outcome);
        lease.outcome.whenComplete((wasHeld, failure) -> lease.stop());
        lease.schedule();
        return lease;
    }

    /** Reads the clock. Once the lock is not held, no late reply changes that. */
    boolean isHeld() {
        if (!outcome.isDone() && times.isOver()) {
            lose(
                    times.needsRenewals()
                            ? "its lease expired: " + expiryCause
                            : "its fixed lease expired");
        }
        return !outcome.isDone() && !isEnding.get();
    }

    void requireHeld() {
        if (!isHeld()) {
            throw lost();
        }
    }

    LockException.Lost lost() {
        return new LockException.Lost(grant.key().name());
    }

    /** Makes the lease end some nanoseconds from now, but not within the minimum hold. */
    CompletableFuture<Void> extend(long length, Caller caller) {
        return retry(() -> renew(Math.max(length, times.minimumHoldLeft()), true, caller), 0);
    }

    /** Claims the grant if necessary, and ends this process's hold without a release. */
    CompletableFuture<Void> export(Caller caller) {
        return retry(() -> renewIf(!times.isClaimed(), caller).thenRun(this::detach), 0);
    }

    /** Releases the lock once, and tells by the end of the lease whether it was held until then. */
    CompletableFuture<Boolean> release(Caller caller) {
        isHeld();
        if (isEnding.getAndSet(true)) {
            return outcome;
        }
        long holdLeft = times.minimumHoldLeft();
        if (holdLeft == 0) {
            // An expired lease is released too: the server may have run an unanswered renewal.
            sendRelease(caller, false);
        } else if (backend.isQuorum()) {
            // The nodes never shorten a lease.
            Scheduler.after(holdLeft, () -> sendRelease(Caller.NONE, false));
            outcome.complete(true);
        } else {
            inTurn(() -> sendRelease(caller, true));
        }
        return outcome;
    }

    void lose(String cause) {
        // One step, or the holder could see the loss and close the listeners before they fire.
        synchronized (listeners) {
            if (!outcome.complete(false)) {
                return;
            }
            listeners.fire();
        }
        Callbacks.run(() -> Log.lost(grant.key().name(), cause));
    }

    private void detach() {
        if (!isHeld() || isEnding.getAndSet(true) || !outcome.complete(true)) {
            throw lost();
        }
    }

    private CompletableFuture<Retry.Result> sendRelease(Caller caller, boolean isEarly) {
        return Retry.until(times.end(), backend, this::releaseRequest, caller)
                .whenComplete(
                        (result, failure) -> {
                            if (failure == null) {
                                onReleaseReply(result, isEarly);
                            } else if (backend.isTransient(failure)) {
                                lose("its lease expired: " + failure);
                            } else {
                                outcome.completeExceptionally(failure);
                            }
                        });
    }

    private Request releaseRequest() {
        long holdLeft = times.minimumHoldLeft();
        return holdLeft > 0 ? Request.renew(grant, holdLeft) : Request.release(grant);
    }

    private void onReleaseReply(Retry.Result result, boolean isEarly) {
        // A server remembers a release, but not a minimum hold that has ended. Nodes remember
        // neither.
        boolean leavesNoTrace = backend.isQuorum() || (isEarly && times.minimumHoldLeft() == 0);
        if (Protocol.wasHeld(result.reply()) || (result.mayBeRepeated() && leavesNoTrace)) {
            outcome.complete(true);
        } else {
            lose("the server no longer had it at its release");
        }
    }

    private synchronized void schedule() {
        timer.cancel(false);
        if (!outcome.isDone()) {
            long time = wantsRenewal() && !isRenewing.get() ? times.renewalTime() : times.end();
            timer = Scheduler.after(time - System.nanoTime(), this::onTimer);
        }
    }

    private boolean wantsRenewal() {
        return times.needsRenewals() && !isEnding.get() && !isAbandoned;
    }

    private boolean isRenewalDue() {
        return wantsRenewal() && Scheduler.isPast(times.renewalTime());
    }

    private void onTimer() {
        // A fixed lease still has to be claimed, or it could outlast its time.
        if (!times.isFixed && !isWanted.getAsBoolean()) {
            isAbandoned = true;
            expiryCause = "its holder ended without releasing it";
        }
        if (isHeld() && isRenewalDue() && !isRenewing.getAndSet(true)) {
            // An extension that is in flight may make the renewal unnecessary.
            inTurn(
                    () ->
                            renewIf(isRenewalDue(), Caller.NONE)
                                    .whenComplete((done, failure) -> afterRenewal(failure)));
        }
        schedule();
    }

    private void afterRenewal(Throwable failure) {
        if (failure == null) {
            failedRenewals = 0;
        } else {
            times.renewIn(backoff(failedRenewals++));
        }
        isRenewing.set(false);
        schedule();
    }

    private CompletableFuture<Void> renewIf(boolean isNeeded, Caller caller) {
        return isNeeded
                ? renew(times.renewalLength(), false, caller)
                : CompletableFuture.completedFuture(null);
    }

    /** Sends one renewal. The caller must have its turn. */
    private CompletableFuture<Void> renew(long length, boolean isExtension, Caller caller) {
        if (!isHeld()) {
            return CompletableFuture.failedFuture(lost());
        }
        times.shorten(System.nanoTime(), length);
        schedule();
        Attempt attempt = backend.send(Request.renew(grant, length), caller);
        renewal = attempt;
        if (outcome.isDone()) {
            stop();
        }
        return attempt.reply.handle(
                (reply, failure) -> {
                    // A release may have overtaken the renewal, and then only its own reply counts.
                    requireHeld();
                    if (failure != null) {
                        onRenewalFailure(failure, length);
                        throw new CompletionException(failure);
                    }
                    onRenewalReply(
                            attempt.sentAt(), length, backend.validity(reply, length), isExtension);
                    requireHeld();
                    return null;
                });
    }

    private void onRenewalFailure(Throwable failure, long length) {
        expiryCause = backend.realCause(failure).toString();
        if (!backend.isQuorum() && backend.isUnanswered(failure)) {
            times.capAt(length);
        }
    }

    private void onRenewalReply(long sent, long length, long validity, boolean isExtension) {
        if (validity == 0) {
            lose("the server no longer had it at its renewal");
        } else if (isExtension || backend.isQuorum()) {
            times.restart(sent, isExtension ? length : times.ttl(), validity);
        } else {
            times.confirm(sent, validity);
        }
        schedule();
    }

    /**
     * Repeats an operation after transient failures. The end of the lease makes it fail for good.
     */
    private CompletableFuture<Void> retry(
            Supplier<CompletableFuture<Void>> operation, int retries) {
        return inTurn(operation)
                .exceptionallyCompose(
                        failure -> {
                            if (!backend.isTransient(Futures.unwrap(failure))) {
                                return CompletableFuture.failedFuture(failure);
                            }
                            return Scheduler.within(outcome, backoff(retries))
                                    .thenCompose(over -> retry(operation, retries + 1));
                        });
    }

    /** Runs operations one after the other, because each renewal replaces the lease. */
    private <T> CompletableFuture<T> inTurn(Supplier<CompletableFuture<T>> operation) {
        CompletableFuture<Void> finished = new CompletableFuture<>();
        return lastTurn.getAndSet(finished)
                .thenCompose(ready -> operation.get())
                .whenComplete((value, failure) -> finished.complete(null));
    }

    private long backoff(int retries) {
        return Math.min(
                backend.backoff(retries), Math.max(times.ttl() / 10, Protocol.FIRST_BACKOFF));
    }

    private void stop() {
        synchronized (this) {
            timer.cancel(false);
        }
        if (renewal != null) {
            renewal.reply.cancel(false);
        }
    }
}
