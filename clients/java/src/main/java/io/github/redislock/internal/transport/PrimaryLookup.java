package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.Optional;

/** Makes an adapter look for the primary after failures, at most once a second for all requests. */
final class PrimaryLookup {
    /**
     * Lettuce waits a minute for a silent server's handshake, and later lookups must not wait with
     * it.
     */
    private static final int MAX_RUNNING = 32;

    private final Adapter adapter;
    private final Scheduler scheduler;
    private final Runnable afterLookup;
    private long lastStart;
    private int running;
    private volatile Throwable failure;
    private volatile boolean isInDoubt;
    private volatile int recoveries;

    PrimaryLookup(Adapter adapter, Scheduler scheduler, Runnable afterLookup) {
        this.scheduler = scheduler;
        lastStart = scheduler.now() - Protocol.ATTEMPT_TIMEOUT;
        this.adapter = adapter;
        this.afterLookup = afterLookup;
    }

    synchronized void request() {
        long interval = running == 0 ? Protocol.LOOKUP_INTERVAL : Protocol.ATTEMPT_TIMEOUT;
        if (running < MAX_RUNNING && scheduler.isPast(lastStart + interval)) {
            isInDoubt = true;
            running++;
            lastStart = scheduler.now();
            scheduler.execute(this::run);
        }
    }

    /** Notes that a request has succeeded. */
    void confirm() {
        if (isInDoubt || failure != null) {
            synchronized (this) {
                isInDoubt = false;
                failure = null;
                recoveries++;
            }
        }
    }

    /** Returns why the last lookup failed, unless something has succeeded since. */
    Optional<Throwable> failure() {
        return Optional.ofNullable(failure);
    }

    /** Counts how often requests succeeded again after a lookup, possibly on another server. */
    int recoveries() {
        return recoveries;
    }

    private void run() {
        try {
            adapter.findPrimary();
            failure = null;
        } catch (RuntimeException cause) {
            failure = cause;
        } finally {
            synchronized (this) {
                running--;
            }
            afterLookup.run();
        }
    }
}
