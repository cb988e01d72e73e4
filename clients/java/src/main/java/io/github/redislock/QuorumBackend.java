package io.github.redislock;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;

/** Locks over a quorum. Requests go to one coordinator until it fails, and then to the next. */
final class QuorumBackend implements Backend {
    private static final long SHORTEST_RENEWAL_TIMEOUT = TimeUnit.MILLISECONDS.toNanos(100);

    private final List<Transport> coordinators;
    private final AtomicReference<Transport> current;
    private final Map<ByteBuffer, QuorumLine> lines = new HashMap<>();
    private final Map<Transport, QuorumProber> probers = new ConcurrentHashMap<>();
    private volatile boolean isClosed;

    QuorumBackend(List<RedisConnector> connectors) {
        if (connectors.isEmpty()) {
            throw new IllegalArgumentException("a quorum needs at least one coordinator");
        }
        coordinators = connectors.stream().map(QuorumBackend::transportOf).distinct().toList();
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
    public Acquisition newAcquisition(Key key, String owner, Terms terms, long wait) {
        int limit = terms.options().limit();
        if (limit != 1 && limit != Integer.MAX_VALUE) {
            throw new UnsupportedOperationException(
                    "a quorum cannot keep a limit: two majorities could each see a free permit");
        }
        return new QuorumAcquisition(this, key, owner, terms, wait);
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
        if (Protocol.code(failure).equals("NOQUORUM")) {
            return !failure.getMessage().contains("lock.quorum-max-ttl allows");
        }
        return isUnanswered(failure) || Protocol.isTransientError(failure);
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

    boolean isClosed() {
        return isClosed;
    }

    Transport current() {
        return current.get();
    }

    QuorumProber proberOf(Transport coordinator) {
        return probers.computeIfAbsent(coordinator, added -> new QuorumProber(this, added));
    }

    Attempt prepare(Transport coordinator, Request request) {
        return coordinator.prepare(
                request.forCoordinator(), failure -> onFailure(coordinator, failure));
    }

    void onFailure(Transport coordinator, Throwable failure) {
        if (isTransient(failure)) {
            int next = (coordinators.indexOf(coordinator) + 1) % coordinators.size();
            current.compareAndSet(coordinator, coordinators.get(next));
        }
    }

    /** Joins the line for a key. The future completes at the head of the line. */
    synchronized QuorumLine join(Key key, CompletableFuture<Void> turn) {
        QuorumLine line =
                lines.computeIfAbsent(
                        ByteBuffer.wrap(key.encoded()), added -> new QuorumLine(this));
        line.add(turn);
        return line;
    }

    synchronized void leave(Key key, CompletableFuture<Void> turn) {
        lines.computeIfPresent(
                ByteBuffer.wrap(key.encoded()), (found, line) -> line.remove(turn) ? line : null);
    }

    private static Transport transportOf(RedisConnector connector) {
        if (connector instanceof BuiltInConnector builtIn
                && builtIn.transport.adapter instanceof BlockingConnection.Source) {
            return builtIn.transport;
        }
        throw BlockingConnection.unsupported();
    }
}
