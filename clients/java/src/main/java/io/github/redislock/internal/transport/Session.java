package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.CustomAdapter;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Episode;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.List;
import java.util.concurrent.CompletableFuture;

/** What the locks of one server, cluster or quorum share. Only a {@link Caller} may block. */
public abstract class Session {
    /** Waiters cannot reach the server. */
    public final Episode outage = new Episode();

    /** The server turns tries away although nobody holds their locks. */
    public final Episode quietTime = new Episode();

    public final MaxTtl maxTtl;

    private final List<Transport> transports;

    Session(List<Transport> transports) {
        this.transports = transports;
        maxTtl = new MaxTtl(transports.get(0).scheduler);
    }

    public abstract boolean isQuorum();

    /** Returns the transport of each Redis client. */
    public List<Transport> transports() {
        return transports;
    }

    public abstract Key encode(String name);

    /** Sends a request once. */
    public abstract Attempt send(Request request, Caller caller);

    /** Returns the nanoseconds that the reply to a renewal confirms, or 0 if the lock is lost. */
    public abstract long validity(Object reply, long requested);

    /** Returns the pause before a retry, given the number of earlier retries. */
    public abstract long backoff(int retries);

    public abstract boolean isTransient(Throwable failure);

    /** See {@link Transport#realCause}. */
    public abstract Throwable realCause(Throwable failure);

    /**
     * Closes the connections as soon as no lock is in use. The future covers the case that none is
     * now.
     */
    public CompletableFuture<Void> disconnect() {
        return CompletableFuture.allOf(
                transports.stream().map(Transport::close).toArray(CompletableFuture<?>[]::new));
    }

    /** Lets no acquisition begin to wait any more. */
    public abstract CompletableFuture<Void> stopWaiting();

    public Scheduler scheduler() {
        return transports().get(0).scheduler;
    }

    public Caller newCaller() {
        return transports().get(0).newCaller();
    }

    public boolean isUnanswered(Throwable failure) {
        return transports().stream().anyMatch(transport -> transport.isUnanswered(failure));
    }

    public void keepConnectedUntil(CompletableFuture<?> done) {
        transports().forEach(transport -> transport.keepConnectedUntil(done));
    }

    public boolean isClientClosed() {
        return transports().stream().allMatch(transport -> transport.adapter.isClosed());
    }

    public boolean isEventLoop() {
        return transports().stream().anyMatch(transport -> transport.adapter.isEventLoop());
    }

    /** Returns what the caller is to see of a failed request. */
    public RuntimeException explain(Throwable failure) {
        return Errors.explain(realCause(failure));
    }

    public void requireBlockingAllowed() {
        if (isEventLoop()) {
            throw new IllegalStateException(
                    "a RedisLock would block Lettuce's event loop: lock it on another thread");
        }
    }

    /** An application's connector carries only integers, and may need the caller's thread. */
    public void requireBuiltInConnector(String feature) {
        if (transports().get(0).adapter instanceof CustomAdapter) {
            throw new UnsupportedOperationException(
                    feature + " needs a LettuceConnector, JedisConnector or SpringConnector");
        }
    }
}
