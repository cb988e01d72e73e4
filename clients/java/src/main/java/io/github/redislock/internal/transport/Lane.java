package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.ArrayList;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/**
 * The renewals, or the other requests, for one server: a queue in front of a bounded number of
 * attempts in flight.
 */
final class Lane {
    /** How many requests in flight still let a caller send its own. */
    private static final int FEW = 4;

    private final Adapter.Server server;
    private final Scheduler scheduler;
    private final int maxSenders;
    private final Set<Attempt> urgent = new LinkedHashSet<>();
    private final Set<Attempt> acquisitions = new LinkedHashSet<>();

    /** Null unless this lane carries renewals. */
    private final RenewalDelay delay;

    private int inFlight;
    private int senders;

    /** The senders that are workers, and have not looked at the queue yet. */
    private int startingWorkers;

    private long lastSent;

    /** When the queue of acquisitions last stopped being empty. */
    private long queuedSince;

    Lane(Adapter.Server server, boolean isForRenewals, Scheduler scheduler) {
        this.scheduler = scheduler;
        lastSent = scheduler.now();
        this.server = server;
        maxSenders = isForRenewals ? server.style().renewalSenders : server.style().otherSenders;
        delay = isForRenewals ? new RenewalDelay(scheduler) : null;
    }

    synchronized void add(Attempt attempt) {
        if (acquisitions.isEmpty()) {
            queuedSince = scheduler.now();
        }
        if (delay != null) {
            delay.onQueued(attempt);
        }
        queueOf(attempt).add(attempt);
        attempt.reply.whenComplete((reply, failure) -> remove(attempt));
    }

    /** Sends what there is room for, without blocking. */
    void flush() {
        if (!addSender()) {
            return;
        }
        if (server.style() == Adapter.Style.NON_BLOCKING) {
            // The caller sends one batch, which saves a thread switch, but is not kept working for
            // others.
            List<Attempt> batch = nextBatchOrRetire();
            if (batch.isEmpty()) {
                return;
            }
            send(batch);
        }
        leaveRestToWorker();
    }

    /**
     * Makes the current thread a sender, which must call {@link #sendDirect} next. With many
     * requests in flight, further ones go through the queue and share pipelines. With few, that
     * would cost two thread switches for a pipeline of one or two requests.
     */
    synchronized boolean reserveIfQuiet(Attempt attempt) {
        // The worker that has delivered the last reply may not have retired yet.
        if (inFlight > FEW || canSend() || senders == maxSenders || !attempt.markSent()) {
            return false;
        }
        senders++;
        inFlight++;
        lastSent = attempt.sentAt();
        return true;
    }

    /** Blocks for a moment at most. After that a worker takes this sender's place. */
    void sendDirect(Attempt attempt) {
        attempt.outcome.whenComplete((reply, failure) -> makeRoom(attempt, failure));
        Optional<Runnable> rest = Optional.empty();
        try {
            rest = server.sendDirect(attempt);
        } catch (Throwable failure) {
            attempt.fail(failure);
        }
        if (rest.isPresent()) {
            handOver(attempt, rest.get());
        } else {
            leaveRestToWorker();
        }
    }

    synchronized Optional<Attempt> peek() {
        return (urgent.isEmpty() ? acquisitions : urgent).stream().findFirst();
    }

    /** Removes and returns the requests that have not been sent. */
    synchronized List<Attempt> drain() {
        List<Attempt> all = new ArrayList<>(urgent);
        all.addAll(acquisitions);
        urgent.clear();
        acquisitions.clear();
        return all;
    }

    /** Returns whether nothing was sent for longer than an attempt may take. */
    synchronized boolean isStill() {
        return scheduler.isPast(lastSent + Protocol.ATTEMPT_TIMEOUT);
    }

    /**
     * Fails the queued acquisitions of a lane that gets no thread, soon enough for a try to report
     * the cause. Renewals and releases keep waiting.
     */
    void onThreadShortage(Throwable cause) {
        List<Attempt> queued;
        synchronized (this) {
            long patience = Protocol.GRACE / 2;
            if (!scheduler.isPast(lastSent + patience)
                    || !scheduler.isPast(queuedSince + patience)) {
                return;
            }
            queued = List.copyOf(acquisitions);
        }
        queued.stream().filter(Attempt::dropIfUnsent).forEach(attempt -> attempt.fail(cause));
    }

    synchronized boolean isUnused() {
        return senders == 0 && inFlight == 0 && !canSend();
    }

    private void handOver(Attempt attempt, Runnable rest) {
        attempt.failAfter(attempt.sentAt() + Protocol.ATTEMPT_TIMEOUT - scheduler.now());
        scheduler.execute(
                () -> {
                    try {
                        rest.run();
                    } catch (Throwable failure) {
                        attempt.fail(failure);
                    }
                    sendAll();
                });
    }

    /** Gives this sender's place to a worker, unless those that are starting will take it all. */
    private void leaveRestToWorker() {
        synchronized (this) {
            int queued = urgent.size() + acquisitions.size();
            if (!canSend() || queued <= startingWorkers * server.style().batchSize) {
                senders--;
                return;
            }
            startingWorkers++;
        }
        scheduler.execute(
                () -> {
                    synchronized (this) {
                        startingWorkers--;
                    }
                    sendAll();
                });
    }

    private void sendAll() {
        for (List<Attempt> batch = nextBatchOrRetire();
                !batch.isEmpty();
                batch = nextBatchOrRetire()) {
            send(batch);
        }
    }

    private void send(List<Attempt> batch) {
        for (Attempt attempt : batch) {
            attempt.startTimeout();
            attempt.outcome.whenComplete((reply, failure) -> makeRoom(attempt, failure));
        }
        try {
            server.send(batch);
        } catch (Throwable failure) {
            // Errors too, such as the NoSuchMethodError of an unsupported client: the caller has to
            // see them.
            batch.forEach(attempt -> attempt.fail(failure));
        }
    }

    private void makeRoom(Attempt finished, Throwable failure) {
        synchronized (this) {
            inFlight--;
            if (delay != null) {
                delay.onOutcome(finished, failure);
            }
        }
        flush();
    }

    private synchronized boolean addSender() {
        if (senders == maxSenders || !canSend()) {
            return false;
        }
        senders++;
        return true;
    }

    private synchronized List<Attempt> nextBatchOrRetire() {
        List<Attempt> batch = new ArrayList<>();
        while (canSend() && batch.size() < server.style().batchSize) {
            Iterator<Attempt> queue = (urgent.isEmpty() ? acquisitions : urgent).iterator();
            Attempt attempt = queue.next();
            queue.remove();
            if (attempt.markSent()) {
                batch.add(attempt);
                inFlight++;
                lastSent = attempt.sentAt();
                if (delay != null) {
                    delay.onDequeued(attempt, urgent.isEmpty());
                }
            }
        }
        if (batch.isEmpty()) {
            senders--;
        }
        return batch;
    }

    private synchronized void remove(Attempt attempt) {
        queueOf(attempt).remove(attempt);
    }

    private boolean canSend() {
        return inFlight < Protocol.MAX_IN_FLIGHT && !(urgent.isEmpty() && acquisitions.isEmpty());
    }

    private Set<Attempt> queueOf(Attempt attempt) {
        return attempt.request.priority() == Request.Priority.ACQUISITION ? acquisitions : urgent;
    }
}
