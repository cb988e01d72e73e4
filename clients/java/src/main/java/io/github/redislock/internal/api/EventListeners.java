package io.github.redislock.internal.api;

import io.github.redislock.LockEvent;
import io.github.redislock.internal.runtime.Episode;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** The listeners of one {@code RedisLocks}, and the events that wait for delivery to them. */
public final class EventListeners {
    // An event is dropped only if ALWAYS_KEPT are waiting and the oldest has waited for MAX_DELAY.
    // A limit on the number alone would also hit a quick listener, when an outage ends thousands of
    // locks at once.
    private static final int ALWAYS_KEPT = 1024;
    private static final long MAX_DELAY = TimeUnit.SECONDS.toNanos(5);

    final Scheduler scheduler;

    private final Set<Consumer<? super LockEvent>> listeners = new CopyOnWriteArraySet<>();
    private final Queue<Pending> pending = new ArrayDeque<>();
    private final Episode dropping = new Episode();

    /** Completes when the last pending event has been delivered. */
    private CompletableFuture<Void> drained = CompletableFuture.completedFuture(null);

    /** Whether a {@link #flush} has timed out since the listeners last caught up. */
    private boolean hasTimedOut;

    /** The thread that is delivering the pending events, or null. */
    private Thread drainer;

    private record Pending(LockEvent event, long overdueAt) {}

    public EventListeners(Scheduler scheduler) {
        this.scheduler = scheduler;
    }

    public void add(Consumer<? super LockEvent> listener) {
        listeners.add(listener);
    }

    public void remove(Consumer<? super LockEvent> listener) {
        listeners.remove(listener);
    }

    /** Starts to time an acquisition. Without a listener, this allocates nothing. */
    public AcquisitionObserver observe(String key) {
        return listeners.isEmpty() ? AcquisitionObserver.NONE : new ObservedAcquisition(this, key);
    }

    /** Calls every listener on the current thread, and logs their exceptions. */
    void deliver(LockEvent event) {
        for (Consumer<? super LockEvent> listener : listeners) {
            try {
                listener.accept(event);
            } catch (Throwable failure) { // NOPMD: an Error would leave the caller's lock held.
                Log.eventListenerFailed(failure);
                restoreInterrupt(failure);
            }
        }
    }

    /** Queues an event for delivery on another thread. This never blocks. */
    void deliverLater(LockEvent event) {
        synchronized (this) {
            if (pending.size() >= ALWAYS_KEPT && scheduler.isPast(pending.element().overdueAt())) {
                warnOfDrop();
                return;
            }
            pending.add(new Pending(event, scheduler.now() + MAX_DELAY));
            if (!drained.isDone()) {
                return;
            }
            drained = new CompletableFuture<>();
        }
        // Use runStages instead of callBack. The onLost tasks run on the threads of callBack, where
        // a slow listener would delay them.
        scheduler.runStages(this::drain);
    }

    /** As {@link #flush}, for a program that may exit next. */
    public void flushOrWarn(long timeout) {
        if (!flush(timeout)) {
            Log.warnNow("lock events may be dropped", "some are still waiting for a slow listener");
        }
    }

    /**
     * Waits up to some nanoseconds for the pending events, and returns false if they are late.
     * After a timeout, later calls do not wait until the listeners have caught up, so a blocked
     * listener costs only one wait.
     */
    boolean flush(long timeout) {
        CompletableFuture<Void> awaited;
        synchronized (this) {
            // A listener cannot wait for itself.
            if (Thread.currentThread().equals(drainer)) {
                return true;
            }
            if (hasTimedOut) {
                return false;
            }
            awaited = drained;
        }
        Scheduler.await(awaited, timeout);
        synchronized (this) {
            hasTimedOut |= !awaited.isDone();
            return awaited.isDone();
        }
    }

    /**
     * Sets the thread's interrupt flag again if a listener threw {@link InterruptedException}. A
     * listener can throw that checked exception if it is written in Kotlin.
     */
    private static void restoreInterrupt(Throwable failure) {
        if (failure instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
    }

    private void warnOfDrop() {
        if (dropping.begin()) {
            Log.warn(
                    "lock events were dropped",
                    pending.size() + " events are waiting for a listener that is slow or blocked");
        }
    }

    private void drain() {
        for (LockEvent event = next(); event != null; event = next()) {
            // Clear the interrupt flag in case a listener has set it, or the next listener's
            // blocking calls would fail.
            Thread.interrupted();
            deliver(event);
        }
    }

    private synchronized LockEvent next() {
        if (pending.isEmpty()) {
            drainer = null;
            hasTimedOut = false;
            dropping.end();
            drained.complete(null);
            return null;
        }
        drainer = Thread.currentThread();
        return pending.remove().event();
    }
}
