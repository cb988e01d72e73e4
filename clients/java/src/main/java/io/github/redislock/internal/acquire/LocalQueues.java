package io.github.redislock.internal.acquire;

import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.Transport;

import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/** The callers of this process that wait for the locks of a quorum, by key. */
final class LocalQueues {
    final QuorumSession quorum;
    final RepeatedReleases repeatedReleases;
    final StrandedVotes strandedVotes;

    private final Map<ByteBuffer, LocalQueue> byKey = new HashMap<>();
    private final Map<Transport, QuorumProber> probers = new ConcurrentHashMap<>();

    LocalQueues(QuorumSession quorum) {
        this.quorum = quorum;
        repeatedReleases = new RepeatedReleases(quorum);
        strandedVotes = new StrandedVotes(quorum);
    }

    /** Joins the queue for a key. The future completes at the head of the queue. */
    synchronized LocalQueue join(Key key, CompletableFuture<Void> turn) {
        LocalQueue queue =
                byKey.computeIfAbsent(
                        ByteBuffer.wrap(key.encoded()), added -> new LocalQueue(this));
        queue.add(turn);
        return queue;
    }

    synchronized void leave(Key key, CompletableFuture<Void> turn) {
        byKey.computeIfPresent(
                ByteBuffer.wrap(key.encoded()),
                (found, queue) -> queue.remove(turn) ? queue : null);
    }

    QuorumProber proberOf(Transport coordinator) {
        return probers.computeIfAbsent(coordinator, added -> new QuorumProber(quorum, added));
    }
}
