package io.github.redislock;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** A held lock, until it is released or lost. It belongs to no thread. */
final class Lease {
    private static final long LONGEST_RENEWAL_GRID = TimeUnit.MILLISECONDS.toNanos(50);

    final LossListeners listeners = new LossListeners();

    private final Transport transport;
    private final long ttl;

    /** Whether the lock was held until its release. */
    private final CompletableFuture<Boolean> outcome = new CompletableFuture<>();

    private volatile Grant grant;
    private volatile BooleanSupplier isWanted = () -> false;
    private volatile boolean isReleasing;
    private volatile String expiryCause = "no reply from the server";
    private Future<?> timer = CompletableFuture.completedFuture(null);
    private volatile Attempt renewal;

    Lease(Transport transport, Grant grant) {
        this.transport = transport;
        this.grant = grant;
        ttl = Protocol.nanos(grant.ttl());
        transport.keepConnectedUntil(outcome);
        outcome.whenComplete((wasHeld, failure) -> stop());
    }

    /**
     * Puts the lease on the scheduler, which renews it while the condition holds and notices its
     * end.
     */
    void renewWhile(BooleanSupplier condition) {
        isWanted = condition;
        scheduleRenewal();
    }

    long token() {
        return grant.token();
    }

    /** Reads the clock. Once the lock is not held, no late reply changes that. */
    boolean isHeld() {
        if (!outcome.isDone() && Scheduler.isPast(grant.end())) {
            lose("its lease expired: " + expiryCause);
        }
        return !outcome.isDone();
    }

    /** Releases the lock, and tells by the end of the lease whether it was held until then. */
    CompletableFuture<Boolean> release(Caller caller) {
        isHeld();
        isReleasing = true;
        // An expired lease is released too, since the server may have run a renewal whose reply was
        // lost.
        transport
                .retry(Request.release(grant), caller, grant.end())
                .whenComplete(
                        (reply, failure) -> {
                            if (Protocol.wasHeld(reply)) {
                                outcome.complete(true);
                            } else if (failure == null) {
                                lose("the server no longer had it at its release");
                            } else if (transport.isTransient(failure)) {
                                lose("its lease expired: " + failure);
                            } else {
                                outcome.completeExceptionally(failure);
                            }
                        });
        return outcome;
    }

    private void scheduleRenewal() {
        // Rounding down makes neighbours share a wake-up and a pipeline.
        long due = grant.renewalTime();
        wakeAt(due - Math.floorMod(due, Math.min(ttl / 30, LONGEST_RENEWAL_GRID)), () -> renew(0));
    }

    private void renew(int retries) {
        if (!isHeld()) {
            return;
        }
        wakeAt(grant.end(), this::isHeld);
        if (isReleasing) {
            return;
        }
        if (!isWanted.getAsBoolean()) {
            expiryCause = "its holder ended without releasing it";
            return;
        }
        Attempt attempt = transport.send(Request.renew(grant), Caller.NONE);
        renewal = attempt;
        attempt.reply.whenComplete(
                (reply, failure) -> {
                    // A release may have overtaken the renewal, and then only its own reply counts.
                    if (isReleasing || !isHeld()) {
                        return;
                    }
                    if (failure != null) {
                        retryRenewal(retries, failure);
                    } else if (Protocol.wasHeld(reply)) {
                        grant = grant.renewed(attempt.sentAt());
                        scheduleRenewal();
                    } else {
                        lose("the server no longer had it at its renewal");
                    }
                });
    }

    private void retryRenewal(int retries, Throwable failure) {
        expiryCause = transport.realCause(failure).toString();
        long pause =
                Math.min(Protocol.backoff(retries), Math.max(ttl / 10, Protocol.FIRST_BACKOFF));
        long time = System.nanoTime() + pause;
        if (time - grant.end() < 0) {
            wakeAt(time, () -> renew(retries + 1));
        }
    }

    private synchronized void wakeAt(long time, Runnable task) {
        timer.cancel(false);
        if (!outcome.isDone()) {
            timer = Scheduler.after(time - System.nanoTime(), task);
        }
    }

    private void lose(String cause) {
        // One step for the holder, who could otherwise see the loss and close the listeners before
        // they fire.
        synchronized (listeners) {
            if (!outcome.complete(false)) {
                return;
            }
            listeners.fire();
        }
        Callbacks.run(() -> Log.lost(grant.key().name(), cause));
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
