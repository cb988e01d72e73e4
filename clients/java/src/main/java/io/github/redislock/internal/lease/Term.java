package io.github.redislock.internal.lease;

import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.runtime.Scheduler;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * When a lease ends and when it is renewed. Lengths are nanoseconds, and times are those of {@link
 * Scheduler#now()}.
 */
public final class Term {
    private static final long LONGEST_RENEWAL_GRID = TimeUnit.MILLISECONDS.toNanos(50);
    private static final long CLAIM_DELAY = TimeUnit.MILLISECONDS.toNanos(100);

    public final boolean isFixed;

    private final Scheduler scheduler;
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

    private Term(Scheduler scheduler, Settings settings) {
        this.scheduler = scheduler;
        isFixed = settings.isFixed();
        ttl = settings.ttl();
        holdAtLeast(settings.minimumHold());
    }

    public static Term ofReply(Scheduler scheduler, Settings settings, long sent, long validity) {
        Term term = new Term(scheduler, settings);
        term.restart(sent, settings.ttl(), validity);
        return term;
    }

    public static Term ofNotification(
            Scheduler scheduler, Settings settings, long received, long end) {
        Term term = new Term(scheduler, settings);
        term.target = received + settings.ttl();
        term.end = end;
        term.renewIn(Math.min(CLAIM_DELAY, (end - scheduler.now()) / 3));
        return term;
    }

    public synchronized long ttl() {
        return ttl;
    }

    public synchronized long end() {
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

    public boolean isOver() {
        return scheduler.isPast(end());
    }

    synchronized boolean needsRenewals() {
        return !isFixed || !isClaimed || end - target < 0;
    }

    /** Returns what a renewal has to ask for now. */
    public synchronized long renewalLength() {
        return isFixed ? Math.max(1, target - scheduler.now()) : ttl;
    }

    synchronized long minimumHoldLeft() {
        return Math.max(0, minimumHoldEnd - scheduler.now());
    }

    public synchronized void holdAtLeast(Duration time) {
        minimumHoldEnd = scheduler.now() + Protocol.nanos(time);
    }

    synchronized void renewIn(long delay) {
        renewalTime = earlier(scheduler.now() + delay, end);
    }

    /** Notes a renewal that is sent at the given time: it takes effect before its reply arrives. */
    synchronized void shorten(long sent, long length) {
        end = earlier(end, sent + length);
        renewalTime = earlier(renewalTime, sent + length / 3);
    }

    public synchronized void capAt(long length) {
        cap = Math.min(cap, length);
    }

    /** Notes a successful renewal. */
    public synchronized void confirm(long sent, long validity) {
        long length = Math.min(validity, cap);
        isClaimed = true;
        end = isFixed ? earlier(sent + length, target) : sent + length;
        // Rounding down makes neighbours share a wake-up and a pipeline.
        long due = sent + length / 3;
        long grid = Math.max(1, Math.min(length / 30, LONGEST_RENEWAL_GRID));
        renewalTime = earlier(due - Math.floorMod(due, grid), end);
    }

    /** Notes a successful request that starts the lease anew, a fixed one too. */
    public synchronized void restart(long sent, long newTtl, long validity) {
        ttl = newTtl;
        target = sent + validity;
        confirm(sent, validity);
    }

    private static long earlier(long one, long other) {
        return one - other < 0 ? one : other;
    }
}
