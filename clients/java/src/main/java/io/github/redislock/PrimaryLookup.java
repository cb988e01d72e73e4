package io.github.redislock;

import java.util.Optional;

/** Makes an adapter look for the primary after failures, at most once a second for all requests. */
final class PrimaryLookup {
    /**
     * Lettuce waits a minute for a silent server's handshake, and later lookups must not wait with
     * it.
     */
    private static final int MAX_RUNNING = 32;

    private final Adapter adapter;
    private final Runnable afterLookup;
    private long lastStart = System.nanoTime() - Protocol.ATTEMPT_TIMEOUT;
    private int running;
    private volatile Throwable failure;
    private volatile boolean isInDoubt;
    private volatile int recoveries;

    PrimaryLookup(Adapter adapter, Runnable afterLookup) {
        this.adapter = adapter;
        this.afterLookup = afterLookup;
    }

    synchronized void request() {
        long interval = running == 0 ? Protocol.LOOKUP_INTERVAL : Protocol.ATTEMPT_TIMEOUT;
        if (running < MAX_RUNNING && Scheduler.isPast(lastStart + interval)) {
            isInDoubt = true;
            running++;
            lastStart = System.nanoTime();
            Scheduler.BLOCKING.execute(this::run);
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
