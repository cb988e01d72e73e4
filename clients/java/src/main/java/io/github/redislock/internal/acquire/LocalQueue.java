package io.github.redislock.internal.acquire;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.Transport;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/**
 * The callers of this process that wait for one key of a quorum, and the connection on which the
 * first of them blocks.
 */
final class LocalQueue {
    /** Whether a coordinator has said "busy", and none has failed since. */
    volatile boolean isContended;

    private final LocalQueues queues;
    private final QuorumSession quorum;
    private final Scheduler scheduler;
    private final Set<CompletableFuture<Void>> turns = new LinkedHashSet<>();
    private volatile Transport coordinator;
    private CompletableFuture<BlockingConnection> connection;

    LocalQueue(LocalQueues queues) {
        this.queues = queues;
        quorum = queues.quorum;
        scheduler = quorum.scheduler();
    }

    synchronized void add(CompletableFuture<Void> turn) {
        turns.add(turn);
        if (turns.size() == 1) {
            turn.complete(null);
        }
    }

    /** Returns whether any caller is left. */
    synchronized boolean remove(CompletableFuture<Void> turn) {
        turns.remove(turn);
        if (turns.isEmpty()) {
            disconnect();
            return false;
        }
        // Not on this stack, which would grow with each caller that fails at once.
        CompletableFuture<Void> head = turns.iterator().next();
        scheduler.after(0, () -> head.complete(null));
        return true;
    }

    /** Returns the connection to the current coordinator, which may still be opening. */
    synchronized CompletableFuture<BlockingConnection> connect() {
        Transport current = quorum.current();
        if (connection == null || coordinator != current) {
            disconnect();
            coordinator = current;
            connection = CompletableFuture.supplyAsync(() -> open(current), scheduler);
        }
        return connection;
    }

    /** Returns the coordinator of the last {@link #connect}. */
    Transport coordinator() {
        return coordinator;
    }

    synchronized void disconnect() {
        if (connection != null) {
            connection.thenAcceptAsync(BlockingConnection::close, scheduler);
            connection = null;
        }
    }

    /** Sends a request that blocks, and fails it if its reply is not going to come. */
    Attempt block(BlockingConnection opened, Request request, String owner) {
        Attempt attempt = quorum.prepare(coordinator, request);
        attempt.markSent();
        opened.send(attempt);
        queues.proberOf(coordinator).watch(attempt, owner);
        return attempt;
    }

    private BlockingConnection open(Transport target) {
        try {
            return ((BlockingConnection.Source) target.adapter).openBlocking();
        } catch (RuntimeException failure) {
            quorum.onFailure(target, failure);
            throw failure;
        }
    }
}
