package io.github.redislock.internal.acquire;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.QuorumSession;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.concurrent.TimeUnit;

/**
 * Repeatedly sends a release for each acquire request whose coordinator failed. A coordinator that
 * was cut off from the network can still grant such a request when it returns, before TCP tells it
 * that the connection is closed. No reply to a release rules that out, so each release is repeated
 * for a fixed time.
 */
final class RepeatedReleases {
    static final long DURATION = TimeUnit.MINUTES.toNanos(2);
    static final int MAX_ENTRIES = 1024;
    private static final int MAX_IN_FLIGHT = 8;

    /**
     * The minimum pause between rounds. It is short because the abandoned requests for one key are
     * granted one after another, and each blocks the lock until the next round.
     */
    static final long SHORTEST_PAUSE = TimeUnit.MILLISECONDS.toNanos(500);

    private static final long PAUSE_PER_ENTRY = TimeUnit.MILLISECONDS.toNanos(2);

    record Entry(Request release, long end) {}

    private final QuorumSession quorum;
    private final Scheduler scheduler;
    private final Deque<Entry> entries = new ArrayDeque<>();

    /** The entries that the current round has yet to send. */
    private final Deque<Entry> unsent = new ArrayDeque<>();

    private int senders;
    private boolean isRunning;

    RepeatedReleases(QuorumSession quorum) {
        this.quorum = quorum;
        scheduler = quorum.scheduler();
    }

    /**
     * Starts to repeat a release. Its owner must belong to the abandoned request alone, or the
     * release could end another request's hold.
     */
    synchronized void add(Request release) {
        if (entries.size() == MAX_ENTRIES) {
            entries.removeFirst();
        }
        entries.addLast(new Entry(release, scheduler.now() + DURATION));
        if (!isRunning) {
            scheduleRound();
        }
    }

    private void scheduleRound() {
        isRunning = !entries.isEmpty();
        if (isRunning) {
            scheduler.after(
                    Math.max(SHORTEST_PAUSE, PAUSE_PER_ENTRY * entries.size()), this::startRound);
        }
    }

    private void startRound() {
        synchronized (this) {
            entries.removeIf(entry -> scheduler.isPast(entry.end()));
            unsent.addAll(entries);
            senders = MAX_IN_FLIGHT;
        }
        for (int sender = 0; sender < MAX_IN_FLIGHT; sender++) {
            sendNext();
        }
    }

    private void sendNext() {
        Entry entry = nextOrRetire(quorum.isClosed() || quorum.isClientClosed());
        if (entry != null) {
            Attempt attempt = quorum.send(entry.release(), Protocol.ATTEMPT_TIMEOUT);
            quorum.keepConnectedUntil(attempt.reply);
            // Continue on the timer: a direct call would recurse for each request that fails
            // immediately.
            attempt.reply.whenComplete((reply, failure) -> scheduler.after(0, this::sendNext));
        }
    }

    /**
     * Returns the next entry to send, or null if the round has none left. The last sender that
     * receives null schedules the next round.
     */
    private synchronized Entry nextOrRetire(boolean isClosed) {
        if (isClosed) {
            entries.clear();
            unsent.clear();
        }
        while (!unsent.isEmpty()) {
            Entry entry = unsent.removeFirst();
            // Skip expired entries: a round takes long if its requests time out.
            if (!scheduler.isPast(entry.end())) {
                return entry;
            }
        }
        senders--;
        if (senders == 0) {
            scheduleRound();
        }
        return null;
    }
}
