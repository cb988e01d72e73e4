package io.github.redislock.internal.adapter.lettuce;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Scheduler;
import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.cluster.api.StatefulRedisClusterConnection;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** What single servers and clusters have in common with Lettuce. */
public abstract class LettuceAdapter implements Adapter {
    public final LettuceCommands commands;
    final Supplier<StatefulRedisPubSubConnection<String, String>> connectPubSub;

    private final Object unwrapped;

    LettuceAdapter(
            StatefulConnection<String, ?> connection,
            Supplier<StatefulRedisPubSubConnection<String, String>> connectPubSub) {
        this.connectPubSub = connectPubSub;
        commands = new LettuceCommands(connection);
        unwrapped = LettuceInternals.unwrap(connection);
    }

    public static Adapter of(
            StatefulConnection<String, ?> connection,
            Supplier<StatefulRedisPubSubConnection<String, String>> connectPubSub) {
        return connection instanceof StatefulRedisClusterConnection<String, ?> cluster
                ? new LettuceClusterAdapter(cluster, connectPubSub)
                : new LettuceServerAdapter(connection, connectPubSub);
    }

    @Override
    public Key encode(String name) {
        return commands.encode(name);
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return LettuceCommands.isUnanswered(failure);
    }

    @Override
    public boolean isClosed() {
        return unwrapped instanceof RedisChannelHandler<?, ?> handler && handler.isClosed();
    }

    @Override
    public boolean isEventLoop() {
        return LettuceCommands.isEventLoop();
    }

    @Override
    public void subscribe(Subscription subscription) {
        subscribe(subscription, connectPubSub.get(), () -> true);
    }

    static void subscribe(
            Subscription subscription,
            StatefulRedisPubSubConnection<String, String> connection,
            BooleanSupplier isRightServer) {
        subscription.attach(
                () -> closeAndWait(connection),
                () -> connection.isOpen() && isRightServer.getAsBoolean());
        subscription.pingWith(
                () ->
                        connection
                                .async()
                                .ping()
                                .whenComplete(
                                        (reply, failure) -> {
                                            if (failure == null
                                                    || !LettuceCommands.isUnanswered(failure)) {
                                                subscription.heard();
                                            }
                                        }));
        connection.addListener(
                new RedisPubSubAdapter<>() {
                    @Override
                    public void subscribed(String channel, long count) {
                        subscription.confirm();
                    }

                    @Override
                    public void message(String channel, String message) {
                        subscription.onMessage.accept(message);
                    }
                });
        connection.sync().subscribe(subscription.channel);
    }

    /**
     * Closes a connection without blocking, and without Lettuce's warning if its client has done so
     * already.
     */
    public static CompletableFuture<Void> close(StatefulConnection<?, ?> connection) {
        return connection instanceof RedisChannelHandler<?, ?> handler && handler.isClosed()
                ? CompletableFuture.completedFuture(null)
                : connection.closeAsync();
    }

    /** Until a connection has closed, its client's shutdown would close it again, and warn. */
    public static void closeAndWait(StatefulConnection<?, ?> connection) {
        Scheduler.await(close(connection), Protocol.CALL_TIMEOUT);
    }
}
