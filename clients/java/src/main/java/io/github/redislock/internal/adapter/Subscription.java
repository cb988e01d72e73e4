package io.github.redislock.internal.adapter;

import io.github.redislock.internal.runtime.Scheduler;

import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** One subscribed connection, as shared between the subscriber and an adapter. */
public final class Subscription {
    public final String channel;
    public final Consumer<String> onMessage;
    public final long startedAt;

    private final Scheduler scheduler;
    private final Runnable onSubscribed;
    private final CompletableFuture<Void> closed = new CompletableFuture<>();
    private volatile CompletableFuture<Void> disconnected = closed;
    private volatile BooleanSupplier isUsable = () -> true;
    private volatile boolean isConfirmed;

    public Subscription(
            Scheduler scheduler,
            String channel,
            Runnable onSubscribed,
            Consumer<String> onMessage) {
        this.scheduler = scheduler;
        startedAt = scheduler.now();
        this.channel = channel;
        this.onSubscribed = onSubscribed;
        this.onMessage = onMessage;
    }

    /**
     * Hands over the connection. It is disconnected at once if the subscription was closed while it
     * was opened.
     */
    public void attach(Runnable disconnect, BooleanSupplier isConnectionUsable) {
        isUsable = isConnectionUsable;
        disconnected = closed.thenRunAsync(disconnect, scheduler);
    }

    /** Reports the server's confirmation. */
    public void confirm() {
        isConfirmed = true;
        onSubscribed.run();
    }

    public boolean isConfirmed() {
        return isConfirmed;
    }

    public boolean isUsable() {
        return isUsable.getAsBoolean();
    }

    public boolean isClosed() {
        return closed.isDone();
    }

    /** Closes the connection in the background. */
    public CompletableFuture<Void> close() {
        closed.complete(null);
        return disconnected;
    }
}
