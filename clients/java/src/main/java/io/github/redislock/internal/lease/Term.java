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
    public final boolean hasMaximumHold;
    private final long maximumHold;

    private final Scheduler scheduler;
    private long ttl;

    /** Whether the lease is asked for in shorter parts where the server allows no more. */
    private boolean followsMaxTtl;

    private long maxTtl;

    /** Until when the lock is certainly held. */
    private long end;

    /** When a fixed lease is meant to end. */
    private long target;

    /** The end of the maximum hold. No lease reaches beyond it, and it never moves. */
    private long maxHoldDeadline;

    /** Whether the whole rest of the maximum hold was granted. A quorum confirms less than that. */
    private boolean isLast;

    /** The shortest renewal without a reply. It may still arrive, and replace a longer lease. */
    private long cap = Protocol.FOREVER;

    private long renewalTime;
    private long minimumHoldEnd;
    private boolean isClaimed;

    private Term(Scheduler scheduler, Settings settings) {
        this.scheduler = scheduler;
        isFixed = settings.isFixed();
        hasMaximumHold = settings.hasMaximumHold();
        maximumHold = settings.maximumHold();
        maxHoldDeadline = scheduler.now() + Protocol.FOREVER;
        ttl = Math.min(Protocol.nanos(settings.lease()), maximumHold);
        followsMaxTtl = settings.followsMaxTtl();
        maxTtl = settings.maxTtl();
        holdAtLeast(settings.minimumHold());
    }

    public static Term ofReply(Scheduler scheduler, Settings settings, long sent, long validity) {
        Term term = new Term(scheduler, settings);
        term.restart(sent, validity);
        return term;
    }

    public static Term ofNotification(
            Scheduler scheduler, Settings settings, long received, long end) {
        Term term = new Term(scheduler, settings);
        term.target = received + term.ttl;
        term.end = end;
        term.renewIn(Math.min(CLAIM_DELAY, (end - scheduler.now()) / 3));
        return term;
    }

    public synchronized long ttl() {
        return Math.min(ttl, maxTtl);
    }

    /** Returns whether the server's limit keeps requests below the lease that is wanted. */
    public synchronized boolean isLimited() {
        return maxTtl < ttl;
    }

    synchronized boolean followsMaxTtl() {
        return followsMaxTtl;
    }

    synchronized long maxTtl() {
        return maxTtl;
    }

    synchronized void limitTo(long limit) {
        maxTtl = limit;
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
        return !isLast && (!isFixed || !isClaimed || end - target < 0);
    }

    /** Notes that the acquisition is over. Its wait and its requests do not count. */
    public synchronized void startMaximumHold() {
        maxHoldDeadline = scheduler.now() + maximumHold;
    }

    /** Returns whether the maximum hold is to blame if the lease is found to be over now. */
    synchronized boolean endsAtLimit() {
        return isLast || (hasMaximumHold && scheduler.isPast(maxHoldDeadline));
    }

    synchronized boolean endsWithinMinimumHold() {
        return end - minimumHoldEnd <= 0;
    }

    /** Shortens a lease that would outlast the maximum hold if it began now. */
    synchronized long allowed(long length) {
        return hasMaximumHold
                ? Math.max(1, Math.min(length, maxHoldDeadline - scheduler.now()))
                : length;
    }

    /** Notes what a successful renewal or extension had asked for. */
    synchronized void noteRenewal(long sent, long asked) {
        isLast = hasMaximumHold && sent + Math.min(asked, cap) - maxHoldDeadline >= 0;
    }

    /** Returns what a renewal has to ask for now. */
    public synchronized long renewalLength() {
        return allowed(Math.min(isFixed ? Math.max(1, target - scheduler.now()) : ttl, maxTtl));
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
        if (sent + length - end < 0) {
            end = sent + length;
            isLast = false;
        }
        renewalTime = earlier(renewalTime, sent + length / 3);
    }

    public synchronized void capAt(long length) {
        cap = Math.min(cap, length);
    }

    /** Notes a successful renewal. */
    synchronized void renewed(long sent, long asked, long validity) {
        if (sent + asked - target >= 0) {
            // A quorum confirms less than it is asked for, so renewals would never reach the
            // target.
            target = earlier(target, sent + validity);
        }
        confirm(sent, validity);
    }

    /** Notes a successful extension. */
    synchronized void extended(long sent, long newTtl, boolean follows, long validity) {
        ttl = newTtl;
        followsMaxTtl = follows;
        maxTtl = follows ? maxTtl : Protocol.FOREVER;
        restart(sent, validity);
    }

    private void confirm(long sent, long validity) {
        long length = Math.min(validity, cap);
        isClaimed = true;
        end = isFixed ? earlier(sent + length, target) : sent + length;
        if (hasMaximumHold) {
            end = earlier(end, maxHoldDeadline);
        }
        // Rounding down makes neighbours share a wake-up and a pipeline.
        long due = sent + length / 3;
        long grid = Math.max(1, Math.min(length / 30, LONGEST_RENEWAL_GRID));
        renewalTime = earlier(due - Math.floorMod(due, grid), end);
    }

    /** Notes a successful request that starts the lease anew, a fixed one too. */
    public synchronized void restart(long sent, long validity) {
        target = sent + (isLimited() ? ttl : validity);
        confirm(sent, validity);
    }

    private static long earlier(long one, long other) {
        return one - other < 0 ? one : other;
    }
}
