package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.EnumMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import java.util.function.Predicate;

/**
 * The connections to one coordinator for requests that do not wait for a lock. Each request blocks
 * its connection until the nodes have answered, so a connection carries one at a time.
 */
final class CoordinatorPool {
    private static final int MAX_CONNECTIONS = 64;

    /** Acquisitions leave the other connections to renewals and releases. */
    private static final int MAX_FOR_ACQUISITIONS = 48;

    private static final int MAX_OPENING = 16;

    private record Idle(BlockingConnection connection, long since) {
        @Override
        public boolean equals(Object other) {
            return other instanceof Idle that && connection == that.connection;
        }

        @Override
        public int hashCode() {
            return System.identityHashCode(connection);
        }
    }

    private final Transport coordinator;
    private final Scheduler scheduler;

    private final Map<Request.Priority, Set<Attempt>> waiting =
            new EnumMap<>(Request.Priority.class);

    /** The most recently used first, so that the others can time out. */
    private final Deque<Idle> idle = new ArrayDeque<>();

    private final RenewalDelay renewalDelay;
    private int busy;

    /** Connections that began to open within the attempt timeout. */
    private int opening;

    /** Threads that are opening a connection, including those that hang on a silent coordinator. */
    private int openers;

    private boolean hasFailedToOpen;
    private long opensNotBefore;
    private volatile long lastReply;
    private boolean isTicking;
    private boolean isClosed;

    CoordinatorPool(Transport coordinator) {
        this.coordinator = coordinator;
        scheduler = coordinator.scheduler;
        renewalDelay = new RenewalDelay(scheduler);
        opensNotBefore = scheduler.now();
        lastReply = opensNotBefore;
        for (Request.Priority priority : Request.Priority.values()) {
            waiting.put(priority, new LinkedHashSet<>());
        }
    }

    /** Sends a request once, when it is its turn. */
    void submit(Attempt attempt, long timeout) {
        synchronized (this) {
            renewalDelay.onQueued(attempt);
            waiting.get(attempt.request.priority()).add(attempt);
        }
        attempt.reply.whenComplete((reply, failure) -> remove(attempt));
        watch(attempt, timeout, timeout);
        dispatch();
    }

    /** Closes the idle connections, and from now on the others soon after their requests. */
    synchronized CompletableFuture<Void> close() {
        isClosed = true;
        return closeIdle(any -> true);
    }

    /** Waiting for a connection counts against the timeout only while the coordinator is silent. */
    private void watch(Attempt attempt, long timeout, long delay) {
        scheduler.timeOut(
                attempt.reply,
                delay,
                () -> {
                    long left =
                            (attempt.isSent() ? attempt.sentAt() : lastReply)
                                    + timeout
                                    - scheduler.now();
                    if (left > 0) {
                        watch(attempt, timeout, left);
                    } else {
                        attempt.fail(new TimeoutException("the request timed out"));
                    }
                });
    }

    private synchronized void remove(Attempt attempt) {
        waiting.get(attempt.request.priority()).remove(attempt);
    }

    private void dispatch() {
        for (Runnable step = nextStep(); step != null; step = nextStep()) {
            step.run();
        }
    }

    /** Returns what to do outside the mutex: send a request, open a connection, or null. */
    private synchronized Runnable nextStep() {
        while (!idle.isEmpty() && demand() > 0) {
            if (!idle.getFirst().connection().isOpen()) {
                close(idle.removeFirst().connection());
                continue;
            }
            Attempt attempt = takeWaiting();
            if (attempt.markSent()) {
                BlockingConnection connection = idle.removeFirst().connection();
                busy++;
                return () -> send(connection, attempt);
            }
        }
        boolean mayOpen =
                opening < (hasFailedToOpen ? 1 : MAX_OPENING)
                        && openers < MAX_CONNECTIONS
                        && (busy == 0 || scheduler.isPast(opensNotBefore));
        if (mayOpen && opening < demand()) {
            opening++;
            openers++;
            return this::open;
        }
        return null;
    }

    /** Returns how many of the waiting requests may have a connection now. */
    private int demand() {
        int urgent =
                waiting.get(Request.Priority.RENEWAL).size()
                        + waiting.get(Request.Priority.RELEASE).size();
        int all = urgent + waiting.get(Request.Priority.ACQUISITION).size();
        return Math.max(
                Math.min(urgent, MAX_CONNECTIONS - busy),
                Math.min(all, MAX_FOR_ACQUISITIONS - busy));
    }

    private Attempt takeWaiting() {
        Set<Attempt> queue =
                waiting.values().stream().filter(each -> !each.isEmpty()).findFirst().orElseThrow();
        Attempt attempt = queue.iterator().next();
        queue.remove(attempt);
        if (attempt.request.priority() == Request.Priority.RENEWAL) {
            renewalDelay.onDequeued(attempt, queue.isEmpty());
        }
        return attempt;
    }

    /** The connection stays taken until its reply, even if the sender has given up before. */
    private void send(BlockingConnection connection, Attempt attempt) {
        Attempt onWire = new Attempt(attempt.request, scheduler);
        onWire.startTimeout();
        onWire.outcome.whenComplete(
                (reply, failure) -> {
                    synchronized (this) {
                        renewalDelay.onOutcome(attempt, failure);
                    }
                    giveBack(connection, failure == null || coordinator.isReply(failure));
                    attempt.complete(reply, failure);
                    dispatch();
                });
        try {
            connection.send(onWire);
        } catch (Throwable failure) {
            onWire.fail(failure);
        }
    }

    private synchronized void giveBack(BlockingConnection connection, boolean hasAnswered) {
        busy--;
        if (hasAnswered) {
            lastReply = scheduler.now();
            keep(connection);
        } else {
            // The idle ones have probably broken too, and each would fail another attempt.
            close(connection);
            closeIdle(any -> true);
        }
    }

    private void open() {
        CompletableFuture<BlockingConnection> connection = new CompletableFuture<>();
        scheduler
                .within(connection, Protocol.ATTEMPT_TIMEOUT)
                .thenRun(
                        () -> {
                            synchronized (this) {
                                opening--;
                                hasFailedToOpen =
                                        !connection.isDone()
                                                || connection.isCompletedExceptionally();
                            }
                            dispatch();
                        });
        scheduler.execute(
                () -> {
                    try {
                        BlockingConnection opened =
                                ((BlockingConnection.Source) coordinator.adapter).openBlocking();
                        onOpened(opened);
                        connection.complete(opened);
                    } catch (Throwable failure) {
                        onOpenFailure(failure).forEach(attempt -> attempt.fail(failure));
                        connection.completeExceptionally(failure);
                    }
                    dispatch();
                });
    }

    private synchronized void onOpened(BlockingConnection connection) {
        openers--;
        keep(connection);
    }

    /**
     * Returns the requests that fail with it. None does while another connection can serve them.
     */
    private synchronized List<Attempt> onOpenFailure(Throwable failure) {
        openers--;
        opensNotBefore = scheduler.now() + Protocol.LONGEST_BACKOFF;
        if (busy > 0 || !idle.isEmpty()) {
            return List.of();
        }
        if (coordinator.isTransient(failure)) {
            return waiting.values().stream().flatMap(Set::stream).toList();
        }
        // New connections are refused, as after a change of password. The application's own may
        // still work, and otherwise reports the same refusal.
        keep(
                attempt ->
                        coordinator
                                .send(attempt.request, Caller.NONE)
                                .reply
                                .whenComplete(attempt::complete));
        return List.of();
    }

    private void keep(BlockingConnection connection) {
        if (busy + idle.size() >= MAX_CONNECTIONS) {
            close(connection);
            return;
        }
        idle.addFirst(new Idle(connection, scheduler.now()));
        if (!isTicking) {
            isTicking = true;
            scheduler.after(Scheduler.TICK, this::tick);
        }
    }

    private void tick() {
        boolean isClientClosed = coordinator.adapter.isClosed();
        synchronized (this) {
            closeIdle(
                    each ->
                            isClosed
                                    || isClientClosed
                                    || !each.connection().isOpen()
                                    || scheduler.isPast(each.since() + Protocol.IDLE_TIME));
            isTicking = busy > 0 || !idle.isEmpty();
            if (isTicking) {
                scheduler.after(Scheduler.TICK, this::tick);
            }
        }
        dispatch();
    }

    private CompletableFuture<Void> closeIdle(Predicate<Idle> isUnwanted) {
        List<Idle> unwanted = idle.stream().filter(isUnwanted).toList();
        if (unwanted.isEmpty()) {
            return CompletableFuture.completedFuture(null);
        }
        idle.removeAll(unwanted);
        return CompletableFuture.runAsync(
                () -> unwanted.forEach(each -> each.connection().close()), scheduler);
    }

    private void close(BlockingConnection connection) {
        scheduler.execute(connection::close);
    }
}
