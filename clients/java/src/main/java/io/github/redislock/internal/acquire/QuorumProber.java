package io.github.redislock.internal.acquire;

import io.github.redislock.LockException;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.LockState;
import io.github.redislock.internal.protocol.Replies;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.Transport;

import java.util.Iterator;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Fails the blocked requests at one coordinator whose replies are not going to come. A probe waits
 * for the slowest node, so probes take turns on a connection of their own.
 */
final class QuorumProber {
    private static final long INTERVAL = TimeUnit.SECONDS.toNanos(1);

    /** How many probes in a row must find no other holder to prove a blocked connection dead. */
    private static final int MAX_IDLE_PROBES = 3;

    private record Watch(Attempt blocked, String owner, AtomicInteger idleProbes) {
        @Override
        public boolean equals(Object other) {
            return other instanceof Watch that && blocked == that.blocked;
        }

        @Override
        public int hashCode() {
            return blocked.hashCode();
        }
    }

    private final QuorumSession quorum;
    private final Transport coordinator;
    private final Scheduler scheduler;
    private final Set<Watch> watches = ConcurrentHashMap.newKeySet();
    private CompletableFuture<BlockingConnection> connection;
    private boolean isRunning;

    QuorumProber(QuorumSession quorum, Transport coordinator) {
        this.quorum = quorum;
        this.coordinator = coordinator;
        scheduler = quorum.scheduler();
    }

    synchronized void watch(Attempt blocked, String owner) {
        Watch watch = new Watch(blocked, owner, new AtomicInteger());
        watches.add(watch);
        blocked.reply.whenComplete((reply, failure) -> watches.remove(watch));
        if (!isRunning) {
            scheduleRound();
        }
    }

    /** A round covers only requests that have been pending since before its pause. */
    private synchronized void scheduleRound() {
        Iterator<Watch> round = List.copyOf(watches).iterator();
        isRunning = round.hasNext();
        if (isRunning) {
            scheduler.after(INTERVAL, () -> probeNext(round));
        } else {
            disconnect();
        }
    }

    private void probeNext(Iterator<Watch> round) {
        if (coordinator.adapter.isClosed()) {
            failAll(new LockException.Closed(null));
        }
        while (round.hasNext()) {
            Watch watch = round.next();
            if (watches.contains(watch)) {
                probe(watch)
                        .whenComplete(
                                (done, failure) -> scheduler.after(0, () -> probeNext(round)));
                return;
            }
        }
        scheduleRound();
    }

    private CompletableFuture<?> probe(Watch watch) {
        Key key = watch.blocked().request.key();
        Attempt probe = quorum.prepare(coordinator, Request.info(key));
        probe.startTimeout();
        connect()
                .whenComplete(
                        (opened, failure) -> {
                            if (failure == null) {
                                opened.send(probe);
                            } else {
                                probe.fail(failure);
                            }
                        });
        return probe.reply.whenComplete(
                (reply, failure) -> {
                    if (failure == null) {
                        onReply(watch, LockState.decodeQuorum(key, reply));
                    } else {
                        onFailure(watch, failure);
                    }
                });
    }

    private void onReply(Watch watch, LockState info) {
        boolean isOwn =
                info.holders().stream()
                        .map(holder -> Replies.text(holder.owner()))
                        .anyMatch(watch.owner()::equals);
        if (!info.holders().isEmpty() && !isOwn) {
            watch.idleProbes().set(0);
        } else if (watch.idleProbes().incrementAndGet() == MAX_IDLE_PROBES) {
            watch.blocked().failByProbe(new TimeoutException("the blocked connection is silent"));
        }
    }

    private void onFailure(Watch watch, Throwable failure) {
        if (!coordinator.isReply(failure)) {
            disconnect();
            failAll(failure);
        } else if (quorum.isTransient(failure)) {
            watch.blocked().failByProbe(failure);
        }
    }

    private void failAll(Throwable failure) {
        List.copyOf(watches).forEach(watch -> watch.blocked().failByProbe(failure));
    }

    private synchronized CompletableFuture<BlockingConnection> connect() {
        if (connection == null || connection.isCompletedExceptionally()) {
            BlockingConnection.Source source = (BlockingConnection.Source) coordinator.adapter;
            connection = CompletableFuture.supplyAsync(source::openBlocking, scheduler);
        }
        return connection;
    }

    private synchronized void disconnect() {
        if (connection != null) {
            connection.thenAcceptAsync(BlockingConnection::close, scheduler);
            connection = null;
        }
    }
}
