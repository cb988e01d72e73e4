package io.github.redislock.internal.adapter;

import java.io.IOException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/**
 * Opens connections, and remembers why the last attempt failed, so that a timeout can name the
 * cause. A lock call can time out before the Redis client does. For example, a server without TLS
 * takes a TLS handshake for an unfinished command, and never replies.
 */
public final class Dialer {
    /**
     * The message for a connection attempt that hangs. It names both causes, because a client
     * cannot tell them apart.
     */
    public static final String STALLED =
            "connecting has stalled: the server is silent, or the client begins a TLS handshake on"
                    + " a port without TLS";

    private final AtomicInteger opening = new AtomicInteger();
    private volatile RuntimeException failure;

    /** Runs {@code connect} and records whether it failed. This adds no timeout of its own. */
    public <T> T open(Supplier<T> connect) {
        opening.incrementAndGet();
        try {
            T connection = connect.get();
            onReached();
            return connection;
        } catch (RuntimeException cause) {
            failure = cause;
            throw cause;
        } finally {
            opening.decrementAndGet();
        }
    }

    /** Forgets the last failure, because the server has been reached since. */
    public void onReached() {
        failure = null;
    }

    /** See {@link Adapter#connectFailure()}. */
    public Throwable failure() {
        boolean isOpening = opening.get() > 0;
        RuntimeException last = failure;
        return last == null && isOpening ? new IOException(STALLED) : last;
    }
}
