package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;

/** Locks over a quorum. Requests go to one coordinator until it fails, and then to the next. */
public final class QuorumSession extends Session {
    private static final long SHORTEST_TIMEOUT = TimeUnit.MILLISECONDS.toNanos(100);

    private final List<Transport> coordinators;
    private final AtomicReference<Transport> current;

    private final Map<Transport, CoordinatorPool> pools = new HashMap<>();
    private volatile boolean isClosed;

    public QuorumSession(List<Transport> transports) {
        super(checked(transports));
        coordinators = transports();
        current = new AtomicReference<>(coordinators.get(0));
        coordinators.forEach(each -> pools.put(each, new CoordinatorPool(each)));
    }

    @Override
    public boolean isQuorum() {
        return true;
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
        boolean isRenewal = request.priority() == Request.Priority.RENEWAL;
        // A renewal leaves time to try another coordinator.
        return send(request, isRenewal ? request.renewalLength() / 4 : Protocol.ATTEMPT_TIMEOUT);
    }

    /** Sends a request once, and gives it some nanoseconds: 100 ms to the attempt timeout. */
    public Attempt send(Request request, long timeout) {
        Transport coordinator = current();
        Attempt attempt = prepare(coordinator, request);
        pools.get(coordinator)
                .submit(
                        attempt,
                        Math.max(SHORTEST_TIMEOUT, Math.min(timeout, Protocol.ATTEMPT_TIMEOUT)));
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
            return !Errors.isTtlRefusal(failure);
        }
        return isUnanswered(failure) || Errors.isTransientError(failure) || Errors.isFull(failure);
    }

    @Override
    public Throwable realCause(Throwable failure) {
        if (!(failure instanceof TimeoutException)) {
            return failure;
        }
        Throwable explained = failure;
        for (Transport coordinator : coordinators) {
            explained = Errors.after(coordinator.adapter.connectFailure(), explained);
        }
        return explained;
    }

    @Override
    public CompletableFuture<Void> stopWaiting() {
        isClosed = true;
        return CompletableFuture.completedFuture(null);
    }

    @Override
    public CompletableFuture<Void> disconnect() {
        return CompletableFuture.allOf(
                        pools.values().stream()
                                .map(CoordinatorPool::close)
                                .toArray(CompletableFuture<?>[]::new))
                .thenCompose(closed -> super.disconnect());
    }

    public boolean isClosed() {
        return isClosed;
    }

    int count() {
        return coordinators.size();
    }

    public Transport current() {
        return current.get();
    }

    public Attempt prepare(Transport coordinator, Request request) {
        Attempt attempt = new Attempt(request.forCoordinator(), scheduler());
        attempt.outcome.whenComplete(
                (reply, failure) -> {
                    if (failure == null) {
                        attempt.reply.complete(reply);
                    } else {
                        // First, so that the retry goes to the next coordinator.
                        onFailure(coordinator, failure);
                        attempt.reply.completeExceptionally(failure);
                    }
                });
        return attempt;
    }

    public void onFailure(Transport coordinator, Throwable failure) {
        if (isTransient(failure)) {
            int next = (coordinators.indexOf(coordinator) + 1) % coordinators.size();
            current.compareAndSet(coordinator, coordinators.get(next));
        }
    }

    private static List<Transport> checked(List<Transport> coordinators) {
        if (coordinators.isEmpty()) {
            throw new IllegalArgumentException("a quorum needs at least one coordinator");
        }
        if (!coordinators.stream()
                .allMatch(each -> each.adapter instanceof BlockingConnection.Source)) {
            throw BlockingConnection.unsupported();
        }
        return coordinators.stream().distinct().toList();
    }
}
