package io.github.redislock.internal.api;

import io.github.redislock.LockEvent;
import io.github.redislock.LockEvent.Hold.Outcome;
import io.github.redislock.internal.lease.HoldObserver;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Protocol;

import java.time.Duration;
import java.util.Optional;

/**
 * Turns the end of a lease into exactly one {@link LockEvent.Hold}. If the application is in a call
 * that releases or exports the lock when the lease ends, that call delivers the event. Otherwise
 * the event is queued for another thread.
 */
final class ObservedHold implements HoldObserver {
    private final EventListeners listeners;
    private final Lease lease;
    private final long start;
    private int waitingCalls;
    private boolean isReported;

    ObservedHold(EventListeners listeners, Lease lease) {
        this.listeners = listeners;
        this.lease = lease;
        start = listeners.scheduler.now();
    }

    @Override
    public synchronized void onEnd() {
        // Queue the event under this mutex. Otherwise a release could find the event taken, and the
        // close that follows could find the queue still empty.
        if (waitingCalls == 0) {
            takeEvent().ifPresent(listeners::deliverLater);
        }
    }

    @Override
    public void awaitDelivery() {
        listeners.flush(Protocol.GRACE);
    }

    @Override
    public synchronized void beforeCall() {
        waitingCalls++;
    }

    @Override
    public void afterCall() {
        Optional<LockEvent> event;
        synchronized (this) {
            waitingCalls--;
            event = takeEvent();
        }
        event.ifPresent(listeners::deliver);
    }

    /** Returns the event if the hold has ended and no earlier call has returned the event. */
    private Optional<LockEvent> takeEvent() {
        // Read isSettled before abandonCause. In the other order, a release that fails between the
        // two reads would be reported as RELEASED.
        boolean isSettled = lease.isSettled();
        String abandonCause = lease.abandonCause();
        if (isReported || !isSettled && abandonCause == null) {
            return Optional.empty();
        }
        isReported = true;
        if (abandonCause != null) {
            return event(Outcome.ABANDONED, abandonCause);
        }
        if (lease.wasLost()) {
            return event(Outcome.LOST, lease.lossCause());
        }
        return event(lease.wasExported() ? Outcome.EXPORTED : Outcome.RELEASED, null);
    }

    private Optional<LockEvent> event(Outcome outcome, String cause) {
        return Optional.of(
                new LockEvent.Hold(
                        lease.grant.key().name(),
                        Duration.ofNanos(listeners.scheduler.now() - start),
                        lease.grant.token(),
                        outcome,
                        Optional.ofNullable(cause)));
    }
}
