package io.github.redislock.internal.acquire;

import io.github.redislock.internal.acquire.RepeatedReleases.Entry;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.QuorumSession;

import java.util.ArrayDeque;
import java.util.Deque;

/**
 * Sends a release for each acquire request that failed with {@code NOQUORUM}. The coordinator may
 * have lost contact with the nodes after they voted, and then cannot undo their votes. During an
 * outage every request fails this way, so only one release is in flight at a time, with a pause
 * after each failure.
 */
final class StrandedVotes {
    private final QuorumSession quorum;
    private final Scheduler scheduler;
    private final Deque<Entry> entries = new ArrayDeque<>();
    private boolean isRunning;

    StrandedVotes(QuorumSession quorum) {
        this.quorum = quorum;
        scheduler = quorum.scheduler();
    }

    /**
     * Queues a release. A full queue drops the new entry and keeps the old ones, because the first
     * requests of an outage are the ones that received votes.
     */
    synchronized void add(Request release, long ttl) {
        if (entries.size() < RepeatedReleases.MAX_ENTRIES) {
            long end = scheduler.now() + Math.min(ttl, RepeatedReleases.DURATION);
            entries.addLast(new Entry(release, end));
        }
        if (!isRunning) {
            isRunning = true;
            scheduler.after(0, this::sendFirst);
        }
    }

    private void sendFirst() {
        Entry entry = firstOrStop(quorum.isClosed() || quorum.isClientClosed());
        if (entry != null) {
            Attempt attempt = quorum.send(entry.release(), Protocol.ATTEMPT_TIMEOUT);
            quorum.keepConnectedUntil(attempt.reply);
            attempt.reply.whenComplete((reply, failure) ->
                    advance(failure != null && quorum.isTransient(Errors.unwrap(failure))));
        }
    }

    private synchronized Entry firstOrStop(boolean isClosed) {
        while (!entries.isEmpty() && (isClosed || scheduler.isPast(entries.getFirst().end()))) {
            entries.removeFirst();
        }
        isRunning = !entries.isEmpty();
        return entries.peekFirst();
    }

    private synchronized void advance(boolean hasFailed) {
        Entry sent = entries.removeFirst();
        if (hasFailed) {
            // The failure may concern only this key, so move the entry behind the others.
            entries.addLast(sent);
        }
        scheduler.after(hasFailed ? RepeatedReleases.SHORTEST_PAUSE : 0, this::sendFirst);
    }
}
