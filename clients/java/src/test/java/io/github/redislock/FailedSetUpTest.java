package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.adapter.lettuce.LettuceAdapter;
import io.github.redislock.internal.adapter.spring.SpringAdapter;
import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.RedisClient;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.codec.RedisCodec;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionProvider;

import java.lang.reflect.Proxy;
import java.util.concurrent.CompletableFuture;

/**
 * Checks that no connection leaks if it opens and then turns out to come from an unsupported client
 * version.
 */
@Timeout(120)
class FailedSetUpTest {
    private final ServerProcess server = new ServerProcess();
    private final RedisClient client =
            RedisClient.create("redis://" + ServerProcess.HOST + ":" + server.port);

    FailedSetUpTest() throws Exception {
        // This constructor exists to declare the exception of the field initializer.
    }

    @AfterEach
    void close() {
        client.shutdown();
        server.close();
    }

    @Test
    void springClosesItsConnection() throws Exception {
        Adapter adapter = SpringAdapter.of(new UnsupportedFactory());
        try {
            assertThrows(AbstractMethodError.class, adapter::findPrimary);
            awaitConnections(0);
        } finally {
            adapter.disconnect();
        }
    }

    @Test
    void aQuorumClosesItsConnectionButNotTheApplications() throws Exception {
        var shared = client.connect();
        var adapter =
                (BlockingConnection.Source) LettuceAdapter.of(shared, this::connectUnsupported);
        assertThrows(AbstractMethodError.class, adapter::openBlocking);
        awaitConnections(1);
        assertEquals("PONG", shared.sync().ping());
    }

    private void awaitConnections(int count) throws Exception {
        // INFO counts its own connection too.
        waitUntil(
                count + " connections are left",
                () -> server.info("connected_clients") == count + 1);
    }

    /** Returns an open connection on which every call fails, except closing it. */
    @SuppressWarnings("unchecked")
    private StatefulRedisPubSubConnection<String, String> connectUnsupported() {
        var connection = client.connectPubSub();
        return (StatefulRedisPubSubConnection<String, String>)
                Proxy.newProxyInstance(
                        getClass().getClassLoader(),
                        new Class<?>[] {StatefulRedisPubSubConnection.class},
                        (proxy, method, arguments) -> {
                            if (method.getName().equals("closeAsync")) {
                                return connection.closeAsync();
                            }
                            throw new AbstractMethodError(method.getName());
                        });
    }

    private final class UnsupportedFactory extends LettuceConnectionFactory {
        UnsupportedFactory() {
            super(ServerProcess.HOST, server.port);
        }

        @Override
        protected LettuceConnectionProvider doCreateConnectionProvider(
                AbstractRedisClient unused, RedisCodec<?, ?> codec) {
            return new LettuceConnectionProvider() {
                @Override
                public <T extends StatefulConnection<?, ?>> CompletableFuture<T> getConnectionAsync(
                        Class<T> type) {
                    return CompletableFuture.completedFuture(type.cast(connectUnsupported()));
                }
            };
        }
    }
}
