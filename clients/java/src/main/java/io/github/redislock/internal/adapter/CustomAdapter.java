package io.github.redislock.internal.adapter;

import io.github.redislock.RedisConnector;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;

import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * Adapts a connector that the application has written. It may block, and may take a key prefix or a
 * server from a thread-local.
 */
public final class CustomAdapter implements Adapter, Adapter.Server {
    private final RedisConnector connector;

    public CustomAdapter(RedisConnector connector) {
        this.connector = connector;
    }

    @Override
    public boolean needsCallersThread() {
        return true;
    }

    @Override
    public boolean takesAnnouncedGrants() {
        return false;
    }

    @Override
    public Server route(Key key) {
        return this;
    }

    @Override
    public Style style() {
        return Style.BLOCKING_CALL;
    }

    @Override
    public void send(List<Attempt> attempts) {
        for (Attempt attempt : attempts) {
            Request request = attempt.request;
            CompletableFuture<?> reply =
                    connector.send(
                            request.command(),
                            request.key().name(),
                            (String) request.arguments().get(0),
                            request.arguments().stream().skip(1).toArray());
            reply.whenComplete(attempt::complete);
        }
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return connector.isUnanswered(failure);
    }

    @Override
    public void subscribe(Subscription subscription) {
        connector.subscribe(subscription.channel, subscription::confirm, subscription.onMessage);
    }

    /** Only closing a connector ends its subscription, and it need not work after that. */
    @Override
    public boolean canResubscribe() {
        return false;
    }
}
