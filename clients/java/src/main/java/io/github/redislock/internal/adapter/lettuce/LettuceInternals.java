package io.github.redislock.internal.adapter.lettuce;

import io.github.redislock.internal.adapter.PrivateName;
import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.cluster.RedisClusterClient;

import java.lang.reflect.Proxy;
import java.util.Optional;

/** What a connection of Lettuce knows about itself, but does not tell. */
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
            target = PrivateName.read(handler, Object.class, "connection").orElse(connection);
        }
        return innermost(target);
    }

    static Optional<String> uri(StatefulConnection<?, ?> connection) {
        return writer(connection)
                .flatMap(
                        writer ->
                                PrivateName.read(
                                        writer, String.class, "connectionWatchdog", "redisUri"));
    }

    static Optional<Integer> database(StatefulConnection<?, ?> connection) {
        return PrivateName.read(unwrap(connection), Integer.class, "state", "db");
    }

    static Optional<RedisClusterClient> clusterClient(StatefulConnection<?, ?> connection) {
        return writer(connection)
                .flatMap(
                        writer ->
                                PrivateName.read(
                                        writer,
                                        RedisClusterClient.class,
                                        "clusterConnectionProvider",
                                        "redisClusterClient"));
    }

    private static Optional<Object> writer(StatefulConnection<?, ?> connection) {
        return unwrap(connection) instanceof RedisChannelHandler<?, ?> handler
                ? Optional.of(innermost(handler.getChannelWriter()))
                : Optional.empty();
    }

    private static Object innermost(Object decorator) {
        return PrivateName.read(decorator, Object.class, "delegate")
                .map(LettuceInternals::innermost)
                .orElse(decorator);
    }
}
