package io.github.redislock.internal.adapter;

import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Optional;

/**
 * What the transport and the subscriber need of one Redis client. Methods do not block unless they
 * say so.
 */
public interface Adapter {
    /** A destination of requests. Equal servers share their bounds. */
    interface Server {
        Style style();

        /**
         * Sends the requests, and completes each attempt now or later. An exception fails them all.
         */
        void send(List<Attempt> attempts);

        /** Returns whether {@link #sendDirect} is likely to save the switch to another thread. */
        default boolean isPrompt() {
            return false;
        }

        /**
         * Sends a brief request on a thread of the application's, and blocks for a moment at most.
         * Unless that completes the attempt, this returns the rest of the work, which may block.
         */
        default Optional<Runnable> sendDirect(Attempt attempt) {
            return Optional.of(() -> send(List.of(attempt)));
        }
    }

    /**
     * How {@link Server#send} is called: by how many threads at once, and with how many requests.
     */
    enum Style {
        NON_BLOCKING(1, 1, Protocol.MAX_IN_FLIGHT),
        BLOCKING_PIPELINE(1, 3, Protocol.MAX_IN_FLIGHT),
        BLOCKING_CALL(4, 4, 1),
        /** Takes half of a default pool at most. */
        BORROWING_CALL(1, 3, 1);

        public final int renewalSenders;
        public final int otherSenders;
        public final int batchSize;

        Style(int renewalSenders, int otherSenders, int batchSize) {
            this.renewalSenders = renewalSenders;
            this.otherSenders = otherSenders;
            this.batchSize = batchSize;
        }
    }

    /**
     * Runs once per acquisition, on the caller's thread, since a prefix may depend on that thread.
     */
    default Key encode(String name) {
        return new Key(name, name.getBytes(StandardCharsets.UTF_8));
    }

    /** Returns whether the key that a request reaches may depend on the thread that sends it. */
    default boolean needsCallersThread() {
        return false;
    }

    /**
     * Returns whether waiters may opt in to the grant in the notification. The server then takes a
     * closed connection for a dead waiter, so requests must use connections that stay open.
     */
    default boolean takesAnnouncedGrants() {
        return true;
    }

    Server route(Key key);

    /**
     * Returns whether the failure is not a reply of the server, so that the request may or may not
     * have run.
     */
    boolean isUnanswered(Throwable failure);

    /** Subscribes, or throws. May block for as long as the subscription lasts. */
    void subscribe(Subscription subscription);

    /**
     * Runs a listener, which may block, when a grant is taken from its holder, or now if it has
     * ended. A real server does not tell, so there the next renewal finds out.
     */
    default void onRevoked(Key key, long token, Runnable listener) {}

    /** Returns whether a subscription can be ended and made again. */
    default boolean canResubscribe() {
        return true;
    }

    /**
     * Looks up the primary again. May block, and may be called again while an earlier call hangs.
     */
    default void findPrimary() {}

    /** Returns why the adapter's last connection has not opened, or null. */
    default Throwable connectFailure() {
        return null;
    }

    /** Returns whether the client is holding requests back without saying why. */
    default boolean isReconnecting() {
        return false;
    }

    /** Returns whether the application has closed its client for good. */
    default boolean isClosed() {
        return false;
    }

    /** Returns whether replies depend on the current thread, so that it must not wait for one. */
    default boolean isEventLoop() {
        return false;
    }

    /**
     * Returns whether the adapter has connections that are worth keeping while no lock is in use.
     */
    default boolean staysConnected() {
        return false;
    }

    /** Closes the adapter's own connections; a later request opens new ones. May block. */
    default void disconnect() {}
}
