package io.github.redislock;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/**
 * The callers of this process that wait for one key of a quorum, and the connection on which the
 * first of them blocks.
 */
final class QuorumLine {
    /** Whether a coordinator has said "busy", and none has failed since. */
    volatile boolean isContended;

    private final QuorumBackend quorum;
    private final Set<CompletableFuture<Void>> turns = new LinkedHashSet<>();
    private volatile Transport coordinator;
    private CompletableFuture<BlockingConnection> connection;

    QuorumLine(QuorumBackend quorum) {
        this.quorum = quorum;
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
        Scheduler.after(0, () -> head.complete(null));
        return true;
    }

    /** Returns the connection to the current coordinator, which may still be opening. */
    synchronized CompletableFuture<BlockingConnection> connect() {
        Transport current = quorum.current();
        if (connection == null || coordinator != current) {
            disconnect();
            coordinator = current;
            connection = CompletableFuture.supplyAsync(() -> open(current), Scheduler.BLOCKING);
        }
        return connection;
    }

    synchronized void disconnect() {
        if (connection != null) {
            connection.thenAcceptAsync(BlockingConnection::close, Scheduler.BLOCKING);
            connection = null;
        }
    }

    /** Sends a request that blocks, and fails it if its reply is not going to come. */
    Attempt block(BlockingConnection opened, Request request, String owner) {
        Attempt attempt = quorum.prepare(coordinator, request);
        attempt.markSent();
        opened.send(attempt);
        quorum.proberOf(coordinator).watch(attempt, owner);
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
