package io.github.redislock;

import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** One subscribed connection, as shared between the subscriber and an adapter. */
final class Subscription {
    final String channel;
    final Consumer<String> onMessage;
    final long startedAt = System.nanoTime();

    private final Runnable onSubscribed;
    private final CompletableFuture<Void> closed = new CompletableFuture<>();
    private volatile CompletableFuture<Void> disconnected = closed;
    private volatile BooleanSupplier isUsable = () -> true;
    private volatile boolean isConfirmed;

    Subscription(String channel, Runnable onSubscribed, Consumer<String> onMessage) {
        this.channel = channel;
        this.onSubscribed = onSubscribed;
        this.onMessage = onMessage;
    }

    /**
     * Hands over the connection. It is disconnected at once if the subscription was closed while it
     * was opened.
     */
    void attach(Runnable disconnect, BooleanSupplier isConnectionUsable) {
        isUsable = isConnectionUsable;
        disconnected = closed.thenRunAsync(disconnect, Scheduler.BLOCKING);
    }

    /** Reports the server's confirmation. */
    void confirm() {
        isConfirmed = true;
        onSubscribed.run();
    }

    boolean isConfirmed() {
        return isConfirmed;
    }

    boolean isUsable() {
        return isUsable.getAsBoolean();
    }

    boolean isClosed() {
        return closed.isDone();
    }

    /** Closes the connection in the background. */
    CompletableFuture<Void> close() {
        closed.complete(null);
        return disconnected;
    }
}
