package io.github.redislock.internal.adapter;

import io.github.redislock.internal.protocol.Protocol;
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
    private volatile Runnable ping;
    private volatile long lastHeard;
    private volatile long lastPing;

    public Subscription(
            Scheduler scheduler,
            String channel,
            Runnable onSubscribed,
            Consumer<String> onMessage) {
        this.scheduler = scheduler;
        startedAt = scheduler.now();
        lastHeard = startedAt;
        lastPing = startedAt;
        this.channel = channel;
        this.onSubscribed = onSubscribed;
        this.onMessage =
                message -> {
                    heard();
                    onMessage.accept(message);
                };
    }

    /**
     * Hands over the connection. It is disconnected at once if the subscription was closed while it
     * was opened.
     */
    public void attach(Runnable disconnect, BooleanSupplier isConnectionUsable) {
        isUsable = isConnectionUsable;
        disconnected = closed.thenRunAsync(disconnect, scheduler);
    }

    /** Hands over a way to make the server send something, which may block. */
    public void pingWith(Runnable send) {
        ping = send;
    }

    /** Reports a sign of life. */
    public void heard() {
        lastHeard = scheduler.now();
    }

    /** Pings a quiet connection, and returns whether an earlier ping has had no reply in time. */
    public boolean checkSilence() {
        if (lastPing - lastHeard > 0) {
            return scheduler.isPast(lastPing + Protocol.ATTEMPT_TIMEOUT);
        }
        if (ping != null && scheduler.isPast(lastHeard + Protocol.PING_INTERVAL)) {
            lastPing = scheduler.now();
            // A failure shows as silence.
            CompletableFuture.runAsync(ping, scheduler);
        }
        return false;
    }

    /** Reports the server's confirmation. */
    public void confirm() {
        heard();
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
