package io.github.redislock.internal.api;

import io.github.redislock.LockEvent;
import io.github.redislock.LockEvent.Acquisition.Outcome;
import io.github.redislock.LockException;
import io.github.redislock.internal.lease.Lease;

import java.time.Duration;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CancellationException;

/** Turns the end of an acquisition into a {@link LockEvent.Acquisition}. */
final class ObservedAcquisition implements AcquisitionObserver {
    private final EventListeners listeners;
    private final String key;
    private final long start;

    ObservedAcquisition(EventListeners listeners, String key) {
        this.listeners = listeners;
        this.key = key;
        start = listeners.scheduler.now();
    }

    @Override
    public void onGranted(Lease lease) {
        ObservedHold hold = new ObservedHold(listeners, lease);
        deliver(Outcome.GRANTED, OptionalLong.of(lease.grant.token()), Optional.empty());
        // Attach the observer only after the grant's event has been delivered. Otherwise the event
        // of an early loss could reach a listener first.
        lease.setObserver(hold);
    }

    @Override
    public void onBusy() {
        deliver(Outcome.BUSY, OptionalLong.empty(), Optional.empty());
    }

    @Override
    public void onCancelled() {
        deliver(Outcome.CANCELLED, OptionalLong.empty(), Optional.empty());
    }

    @Override
    public void onFailure(Throwable failure) {
        if (failure instanceof InterruptedException || failure instanceof CancellationException) {
            onCancelled();
        } else {
            deliver(
                    failure instanceof LockException.Deadlock ? Outcome.DEADLOCK : Outcome.ERROR,
                    OptionalLong.empty(),
                    Optional.of(failure));
        }
    }

    private void deliver(Outcome outcome, OptionalLong token, Optional<Throwable> error) {
        Duration waited = Duration.ofNanos(listeners.scheduler.now() - start);
        listeners.deliver(new LockEvent.Acquisition(key, waited, token, outcome, error));
    }
}
