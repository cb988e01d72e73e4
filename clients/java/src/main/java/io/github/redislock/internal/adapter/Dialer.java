package io.github.redislock.internal.adapter;

import java.io.IOException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/**
 * Opens connections, and remembers what is in their way. A caller's time can be over before the
 * Redis client gives up, as when a server without TLS waits for the end of what it takes for a
 * command.
 */
public final class Dialer {
    /** The two look the same to a client. */
    public static final String STALLED =
            "connecting has stalled: the server is silent, or the client begins a TLS handshake on"
                    + " a port without TLS";

    private final AtomicInteger opening = new AtomicInteger();
    private volatile RuntimeException failure;

    /** Blocks for as long as the Redis client does. */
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

    /** Notes that the server can be reached, so that earlier failures explain nothing any more. */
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
