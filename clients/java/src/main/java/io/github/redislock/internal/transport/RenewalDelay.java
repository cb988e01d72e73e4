package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Episode;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.runtime.Scheduler;

/**
 * Warns when renewals wait too long in the queue for one server, although the server is answering.
 * The time of an outage does not count, because holding fewer locks would not help there.
 *
 * <p>This class is not thread-safe: the queue calls it under the queue's mutex.
 */
final class RenewalDelay {
    private final Scheduler scheduler;
    private final Episode fallingBehind = new Episode();

    /** The total time for which the server has failed, or was unusually slow to reply. */
    private long outageTime;

    private long lastReply;
    private long lastRoundTrip;
    private boolean isFailing;

    RenewalDelay(Scheduler scheduler) {
        this.scheduler = scheduler;
        lastReply = scheduler.now();
    }

    void onQueued(Attempt attempt) {
        attempt.queuedAt = timeWithoutOutages();
    }

    /** Logs the warning if a renewal that has just left the queue waited there for too long. */
    void onDequeued(Attempt renewal, boolean isQueueEmpty) {
        if (isFailing) {
            return;
        }
        // A renewal is queued while two thirds of its lease are left. Warning after a wait of one
        // sixth therefore comes well before the lock is lost.
        long limit = Math.max(renewal.request.renewalLength() / 6, Protocol.FIRST_BACKOFF);
        long waited = timeWithoutOutages() - renewal.queuedAt;
        if (waited <= limit) {
            if (isQueueEmpty) {
                fallingBehind.end();
            }
        } else if (fallingBehind.begin()) {
            Log.warn(
                    "renewals are falling behind, locks may be lost",
                    "one has waited %d ms behind others. Use a longer ttl, or hold fewer locks"
                            .formatted(Protocol.millis(waited)));
        }
    }

    /**
     * Records that a request was answered or has failed. Call this before taking the next request
     * from the queue, so that an outage is excluded from that request's wait.
     */
    void onOutcome(Attempt attempt, Throwable failure) {
        if (failure != null) {
            isFailing = true;
            return;
        }
        long now = scheduler.now();
        long roundTrip = now - attempt.sentAt();
        long silence = now - lastReply;
        // Count as an outage all the time since the last reply if a request has failed meanwhile.
        // Otherwise count only the time beyond twice the previous round trip: on a slow link all
        // replies take about equally long, whereas a stall delays one reply by far more.
        outageTime +=
                isFailing ? silence : Math.max(0, Math.min(silence, roundTrip) - 2 * lastRoundTrip);
        isFailing = false;
        lastReply = now;
        lastRoundTrip = roundTrip;
    }

    private long timeWithoutOutages() {
        return scheduler.now() - outageTime;
    }
}
