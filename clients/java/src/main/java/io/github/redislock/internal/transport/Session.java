package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.CustomAdapter;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.List;
import java.util.concurrent.CompletableFuture;

/** What the locks of one server, cluster or quorum share. No method blocks. */
public interface Session {
    boolean isQuorum();

    /** Returns the transport of each Redis client. */
    List<Transport> transports();

    Key encode(String name);

    /** Sends a request once. */
    Attempt send(Request request, Caller caller);

    /** Returns the nanoseconds that the reply to a renewal confirms, or 0 if the lock is lost. */
    long validity(Object reply, long requested);

    /** Returns the pause before a retry, given the number of earlier retries. */
    long backoff(int retries);

    boolean isTransient(Throwable failure);

    /** See {@link Transport#realCause}. */
    Throwable realCause(Throwable failure);

    /** Lets no acquisition begin to wait any more. */
    CompletableFuture<Void> stopWaiting();

    default Scheduler scheduler() {
        return transports().get(0).scheduler;
    }

    default Caller newCaller() {
        return transports().get(0).newCaller();
    }

    default boolean isUnanswered(Throwable failure) {
        return transports().stream().anyMatch(transport -> transport.isUnanswered(failure));
    }

    default void keepConnectedUntil(CompletableFuture<?> done) {
        transports().forEach(transport -> transport.keepConnectedUntil(done));
    }

    default boolean isClientClosed() {
        return transports().stream().allMatch(transport -> transport.adapter.isClosed());
    }

    default boolean isEventLoop() {
        return transports().stream().anyMatch(transport -> transport.adapter.isEventLoop());
    }

    /** Returns what the caller is to see of a failed request. */
    default RuntimeException explain(Throwable failure) {
        return Errors.explain(realCause(failure));
    }

    default void requireBlockingAllowed() {
        if (isEventLoop()) {
            throw new IllegalStateException(
                    "a RedisLock would block Lettuce's event loop: lock it on another thread");
        }
    }

    /** An application's connector carries only integers, and may need the caller's thread. */
    default void requireBuiltInConnector(String feature) {
        if (transports().get(0).adapter instanceof CustomAdapter) {
            throw new UnsupportedOperationException(
                    feature + " needs a LettuceConnector, JedisConnector or SpringConnector");
        }
    }
}
