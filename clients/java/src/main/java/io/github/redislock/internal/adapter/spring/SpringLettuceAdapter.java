package io.github.redislock.internal.adapter.spring;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.PrivateName;
import io.github.redislock.internal.adapter.SetUp;
import io.github.redislock.internal.adapter.lettuce.LettuceAdapter;
import io.github.redislock.internal.adapter.lettuce.LettuceCommands;
import io.github.redislock.internal.protocol.Protocol;
import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.RedisClient;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionProvider;

import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * A Lettuce client that a Spring factory creates but does not manage. It shares the factory's
 * client resources.
 */
final class SpringLettuceAdapter extends SpringAdapter {
    private final LettuceConnectionFactory factory;
    private AbstractRedisClient client;

    SpringLettuceAdapter(LettuceConnectionFactory factory) {
        super(PrivateName.SPRING_LETTUCE_STATE.reader(factory));
        this.factory = factory;
    }

    @Override
    @SuppressWarnings("unchecked") // The provider's codec is for strings.
    Opened open() {

        LettuceConnectionProvider provider =
                (LettuceConnectionProvider)
                        PrivateName.SPRING_LETTUCE_PROVIDER.call(
                                factory, client(), StringCodec.UTF8);
        StatefulConnection<String, String> connection =
                provider.getConnection(StatefulConnection.class);
        Runnable close = () -> LettuceAdapter.closeAndWait(connection);
        Supplier<StatefulRedisPubSubConnection<String, String>> connectPubSub =
                () -> provider.getConnection(StatefulRedisPubSubConnection.class);
        Adapter adapter = SetUp.orClose(close, () -> LettuceAdapter.of(connection, connectPubSub));
        return new Opened(adapter, close);
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return LettuceCommands.isUnanswered(failure);
    }

    @Override
    public boolean isEventLoop() {
        return LettuceCommands.isEventLoop();
    }

    @Override
    public synchronized void disconnect() {
        super.disconnect();
        AbstractRedisClient last = client;
        client = null;
        if (last != null) {
            last.shutdown(0, Protocol.GRACE, TimeUnit.NANOSECONDS);
        }
    }

    private synchronized AbstractRedisClient client() {
        if (client == null) {
            client = (AbstractRedisClient) PrivateName.SPRING_LETTUCE_CLIENT.call(factory);
            enableReconnecting(client);
        }
        return client;
    }

    /**
     * With {@code autoReconnect(false)} the factory replaces its own connections, but not these.
     * They carry only requests that may be sent twice or that the package keeps from being
     * repeated.
     */
    private static void enableReconnecting(AbstractRedisClient client) {
        if (client instanceof RedisClient single && !single.getOptions().isAutoReconnect()) {
            single.setOptions(single.getOptions().mutate().autoReconnect(true).build());
        } else if (client instanceof RedisClusterClient cluster
                && cluster.getOptions() instanceof ClusterClientOptions options
                && !options.isAutoReconnect()) {
            cluster.setOptions(options.mutate().autoReconnect(true).build());
        }
    }
}
