package io.github.redislock;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * When a lease ends and when it is renewed. Lengths are nanoseconds, and times are those of {@link
 * System#nanoTime()}.
 */
final class LeaseTimes {
    private static final long LONGEST_RENEWAL_GRID = TimeUnit.MILLISECONDS.toNanos(50);
    private static final long CLAIM_DELAY = TimeUnit.MILLISECONDS.toNanos(100);

    final boolean isFixed;

    private long ttl;

    /** Until when the lock is certainly held. */
    private long end;

    /** When a fixed lease is meant to end. */
    private long target;

    /** The shortest renewal without a reply. It may still arrive, and replace a longer lease. */
    private long cap = Protocol.FOREVER;

    private long renewalTime;
    private long minimumHoldEnd;
    private boolean isClaimed;

    private LeaseTimes(Terms terms) {
        isFixed = terms.isFixed();
        ttl = terms.ttl();
        holdAtLeast(terms.minimumHold());
    }

    static LeaseTimes ofReply(Terms terms, long sent, long validity) {
        LeaseTimes times = new LeaseTimes(terms);
        times.restart(sent, terms.ttl(), validity);
        return times;
    }

    static LeaseTimes ofNotification(Terms terms, long received, long end) {
        LeaseTimes times = new LeaseTimes(terms);
        times.target = received + terms.ttl();
        times.end = end;
        times.renewIn(Math.min(CLAIM_DELAY, (end - System.nanoTime()) / 3));
        return times;
    }

    synchronized long ttl() {
        return ttl;
    }

    synchronized long end() {
        return end;
    }

    synchronized long cap() {
        return cap;
    }

    synchronized long renewalTime() {
        return renewalTime;
    }

    synchronized boolean isClaimed() {
        return isClaimed;
    }

    boolean isOver() {
        return Scheduler.isPast(end());
    }

    synchronized boolean needsRenewals() {
        return !isFixed || !isClaimed || end - target < 0;
    }

    /** Returns what a renewal has to ask for now. */
    synchronized long renewalLength() {
        return isFixed ? Math.max(1, target - System.nanoTime()) : ttl;
    }

    synchronized long minimumHoldLeft() {
        return Math.max(0, minimumHoldEnd - System.nanoTime());
    }

    synchronized void holdAtLeast(Duration time) {
        minimumHoldEnd = System.nanoTime() + Protocol.nanos(time);
    }

    synchronized void renewIn(long delay) {
        renewalTime = earlier(System.nanoTime() + delay, end);
    }

    /** Notes a renewal that is sent at the given time: it takes effect before its reply arrives. */
    synchronized void shorten(long sent, long length) {
        end = earlier(end, sent + length);
        renewalTime = earlier(renewalTime, sent + length / 3);
    }

    synchronized void capAt(long length) {
        cap = Math.min(cap, length);
    }

    /** Notes a successful renewal. */
    synchronized void confirm(long sent, long validity) {
        long length = Math.min(validity, cap);
        isClaimed = true;
        end = isFixed ? earlier(sent + length, target) : sent + length;
        // Rounding down makes neighbours share a wake-up and a pipeline.
        long due = sent + length / 3;
        long grid = Math.max(1, Math.min(length / 30, LONGEST_RENEWAL_GRID));
        renewalTime = earlier(due - Math.floorMod(due, grid), end);
    }

    /** Notes a successful request that starts the lease anew, a fixed one too. */
    synchronized void restart(long sent, long newTtl, long validity) {
        ttl = newTtl;
        target = sent + validity;
        confirm(sent, validity);
    }

    private static long earlier(long one, long other) {
        return one - other < 0 ? one : other;
    }
}
