package io.github.redislock.internal.adapter.lettuce;

import io.github.redislock.LockException;
import io.github.redislock.internal.adapter.PrivateName;
import io.lettuce.core.CommandListenerWriter;
import io.lettuce.core.ConnectionBuilder;
import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.models.role.RedisNodeDescription;
import io.netty.channel.Channel;

import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Executor;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * What a connection of Lettuce knows about itself, but does not tell. An application's own
 * implementation of the interface yields nothing.
 */
final class LettuceInternals {
    private LettuceInternals() {}

    /**
     * Looks through the proxy of a pooled connection, and the wrapper of a master/replica
     * connection.
     */
    static Object unwrap(StatefulConnection<?, ?> connection) {
        Object target = connection;
        if (Proxy.isProxyClass(connection.getClass())) {
            Object handler = Proxy.getInvocationHandler(connection);
            target =
                    PrivateName.read(handler, Object.class, PrivateName.LETTUCE_POOLED)
                            .orElse(connection);
        }
        return innermost(target);
    }

    /** A master/replica connection has none. */
    static Optional<String> uri(StatefulConnection<?, ?> connection) {
        Object writer = writer(connection);
        return PrivateName.read(
                        writer, String.class, PrivateName.LETTUCE_WATCHDOG, PrivateName.LETTUCE_URI)
                .or(
                        () ->
                                PrivateName.read(writer, Channel.class, PrivateName.LETTUCE_CHANNEL)
                                        .map(
                                                channel ->
                                                        channel.attr(ConnectionBuilder.REDIS_URI)
                                                                .get()));
    }

    /**
     * Yields the event loop of a plain connection while it is connected. It yields nothing if a
     * tracer, a listener or a wrapper sees the commands, since those may depend on the thread that
     * dispatches them.
     */
    static Supplier<Optional<Executor>> eventLoopIfUnobserved(StatefulConnection<?, ?> connection) {
        if (!(connection instanceof RedisChannelHandler<?, ?> handler)
                || handler.getChannelWriter() == null
                || handler.getChannelWriter() instanceof CommandListenerWriter
                || handler.getResources().tracing().isEnabled()) {
            return Optional::empty;
        }
        Supplier<Object> channel = PrivateName.LETTUCE_CHANNEL.reader(writer(connection));
        return () -> Optional.ofNullable((Channel) channel.get()).map(Channel::eventLoop);
    }

    static Optional<Integer> database(StatefulConnection<?, ?> connection) {
        return PrivateName.read(
                unwrap(connection),
                Integer.class,
                PrivateName.LETTUCE_STATE,
                PrivateName.LETTUCE_DATABASE);
    }

    static Optional<RedisClusterClient> clusterClient(StatefulConnection<?, ?> connection) {
        return PrivateName.read(
                writer(connection),
                RedisClusterClient.class,
                PrivateName.LETTUCE_CLUSTER_PROVIDER,
                PrivateName.LETTUCE_CLUSTER_CLIENT);
    }

    /** Returns the client of a master/replica connection. */
    static Optional<RedisClient> masterReplicaClient(StatefulConnection<?, ?> connection) {
        return PrivateName.read(
                writer(connection),
                RedisClient.class,
                PrivateName.LETTUCE_REPLICA_PROVIDER,
                PrivateName.LETTUCE_REPLICA_CONNECTIONS,
                PrivateName.LETTUCE_REPLICA_FACTORY,
                PrivateName.LETTUCE_REPLICA_CLIENT);
    }

    /** Returns where a master/replica connection sends its writes now. */
    static Optional<RedisURI> primary(StatefulConnection<?, ?> connection) {
        List<?> nodes =
                PrivateName.read(
                                writer(connection),
                                List.class,
                                PrivateName.LETTUCE_REPLICA_PROVIDER,
                                PrivateName.LETTUCE_REPLICA_NODES)
                        .orElse(List.of());
        // A copy, since Lettuce changes the list in place.
        return Stream.of(nodes.toArray())
                .map(RedisNodeDescription.class::cast)
                .filter(node -> node != null && node.getRole().isUpstream())
                .map(RedisNodeDescription::getUri)
                .findFirst();
    }

    private static Object writer(StatefulConnection<?, ?> connection) {
        if (!(unwrap(connection) instanceof RedisChannelHandler<?, ?> handler)
                || handler.getChannelWriter() == null) {
            return null;
        }
        Object writer = innermost(handler.getChannelWriter());
        if (Stream.of(
                        PrivateName.LETTUCE_WATCHDOG,
                        PrivateName.LETTUCE_REPLICA_PROVIDER,
                        PrivateName.LETTUCE_CLUSTER_PROVIDER)
                .noneMatch(name -> name.appliesTo(writer))) {
            // Locks would stay with a primary that has been replaced.
            throw new LockException(
                    "redis-lock-client does not support this version of Lettuce: it cannot follow"
                            + " the primary through "
                            + writer.getClass().getName(),
                    null);
        }
        return writer;
    }

    private static Object innermost(Object decorator) {
        return PrivateName.read(decorator, Object.class, PrivateName.LETTUCE_DELEGATE)
                .or(
                        () ->
                                PrivateName.read(
                                        decorator, Object.class, PrivateName.LETTUCE_TIMED_WRITER))
                .map(LettuceInternals::innermost)
                .orElse(decorator);
    }
}
