package io.github.redislock.internal.adapter;

/** A connection for one blocking request at a time. It has no timeout and resends nothing. */
public interface BlockingConnection {
    /** An adapter for a single server. */
    interface Source {
        /** Blocks while it connects. */
        BlockingConnection openBlocking();
    }

    static IllegalArgumentException unsupported() {
        return new IllegalArgumentException(
                "each coordinator of a quorum needs a LettuceConnector, JedisConnector or"
                        + " SpringConnector whose connections all go to one server");
    }

    /** Returns at once, and completes the attempt later. */
    void send(Attempt attempt);

    /** Returns false if the connection is known to be broken. */
    default boolean isOpen() {
        return true;
    }

    /** Makes the server drop a pending request. May block. */
    default void close() {}
}
