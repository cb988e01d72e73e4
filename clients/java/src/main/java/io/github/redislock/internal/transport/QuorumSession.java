package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;

import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;

/** Locks over a quorum. Requests go to one coordinator until it fails, and then to the next. */
public final class QuorumSession implements Session {
    private static final long SHORTEST_RENEWAL_TIMEOUT = TimeUnit.MILLISECONDS.toNanos(100);

    private final List<Transport> coordinators;
    private final AtomicReference<Transport> current;

    private volatile boolean isClosed;

    public QuorumSession(List<Transport> transports) {
        if (transports.isEmpty()) {
            throw new IllegalArgumentException("a quorum needs at least one coordinator");
        }
        if (!transports.stream()
                .allMatch(each -> each.adapter instanceof BlockingConnection.Source)) {
            throw BlockingConnection.unsupported();
        }
        coordinators = transports.stream().distinct().toList();
        current = new AtomicReference<>(coordinators.get(0));
    }

    @Override
    public boolean isQuorum() {
        return true;
    }

    @Override
    public List<Transport> transports() {
        return coordinators;
    }

    @Override
    public Key encode(String name) {
        Key key = coordinators.get(0).adapter.encode(name);
        for (Transport other : coordinators.subList(1, coordinators.size())) {
            if (!Arrays.equals(key.encoded(), other.adapter.encode(name).encoded())) {
                throw new IllegalArgumentException(
                        "the clients of a quorum's coordinators must have the same key prefix");
            }
        }
        return key;
    }

    @Override
    public Attempt send(Request request, Caller caller) {
        Transport coordinator = current();
        Attempt attempt = prepare(coordinator, request);
        attempt.failWhen(coordinator.adapter::isReconnecting);
        if (request.priority() == Request.Priority.RENEWAL) {
            // Leave time to try another coordinator.
            attempt.failAfter(Math.max(request.renewalLength() / 4, SHORTEST_RENEWAL_TIMEOUT));
        }
        if (!attempt.outcome.isDone()) {
            coordinator.submit(attempt, Caller.NONE);
        }
        return attempt;
    }

    @Override
    public long validity(Object reply, long requested) {
        return reply instanceof Long millis && millis > 0
                ? Math.min(TimeUnit.MILLISECONDS.toNanos(millis), requested)
                : 0;
    }

    /** Pauses only after each coordinator has been tried. */
    @Override
    public long backoff(int retries) {
        int count = coordinators.size();
        return (retries + 1) % count == 0 ? Protocol.backoff(retries / count) : 0;
    }

    @Override
    public boolean isTransient(Throwable failure) {
        if (Errors.code(failure).equals("NOQUORUM")) {
            return !failure.getMessage().contains("lock.quorum-max-ttl allows");
        }
        return isUnanswered(failure) || Errors.isTransientError(failure);
    }

    @Override
    public Throwable realCause(Throwable failure) {
        return current().realCause(failure);
    }

    @Override
    public CompletableFuture<Void> stopWaiting() {
        isClosed = true;
        return CompletableFuture.completedFuture(null);
    }

    public boolean isClosed() {
        return isClosed;
    }

    public Transport current() {
        return current.get();
    }

    public Attempt prepare(Transport coordinator, Request request) {
        return coordinator.prepare(
                request.forCoordinator(), failure -> onFailure(coordinator, failure));
    }

    public void onFailure(Transport coordinator, Throwable failure) {
        if (isTransient(failure)) {
            int next = (coordinators.indexOf(coordinator) + 1) % coordinators.size();
            current.compareAndSet(coordinator, coordinators.get(next));
        }
    }
}
