package io.github.redislock.internal.api;

import io.github.redislock.LockEvent;
import io.github.redislock.internal.runtime.Episode;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.function.Consumer;

/** The listeners of one {@code RedisLocks}, and the events that wait for delivery to them. */
public final class EventListeners {
    private static final int MAX_PENDING = 1024;

    final Scheduler scheduler;

    private final Set<Consumer<? super LockEvent>> listeners = new CopyOnWriteArraySet<>();
    private final Queue<LockEvent> pending = new ArrayDeque<>();
    private final Episode dropping = new Episode();
    private boolean isDraining;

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
            if (pending.size() == MAX_PENDING) {
                warnOfDrop();
                return;
            }
            pending.add(event);
            if (isDraining) {
                return;
            }
            isDraining = true;
        }
        // Use runStages instead of callBack. The onLost tasks run on the threads of callBack, where
        // a slow listener would delay them.
        scheduler.runStages(this::drain);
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
                    MAX_PENDING + " events are waiting for a listener that is slow or blocked");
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
            isDraining = false;
            dropping.end();
        }
        return pending.poll();
    }
}
