package io.github.redislock;

import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** What locks need of a Redis client. The package has connectors for Lettuce, Jedis and Spring Data Redis. */
public interface RedisConnector extends AutoCloseable {
    /**
     * Sends a command about a lock, by the client's own routing and with its key prefix.
     *
     * <p>This may block for as long as the client waits for an answer. It is called on the thread that locks or
     * unlocks, except for renewals and for cleaning up after that call has returned.
     *
     * @return the integer that the server answers, or null for nil
     */
    CompletableFuture<Long> send(String command, String key, String owner, Object... words);

    /**
     * Returns whether a command failed without an answer of the server, so that it may have been carried out, and may
     * be sent again.
     */
    boolean isUnanswered(Throwable failure);

    /**
     * Subscribes to a channel over one connection.
     *
     * <p>This throws an exception when there is no subscription, or none any more, and is called again then. It returns
     * when the client keeps the subscription up by itself, or when this connector is closed.
     *
     * @param onSubscribed is called whenever the subscription was made, since messages may have been lost before
     */
    void subscribe(String channel, Runnable onSubscribed, Consumer<String> onMessage);

    /** Ends the subscription. The client stays open: it belongs to the application. */
    @Override
    void close();
}
