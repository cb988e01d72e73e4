package io.github.redislock.internal.adapter.spring;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.lettuce.LettuceAdapter;
import io.github.redislock.internal.adapter.lettuce.LettuceCommands;
import io.github.redislock.internal.protocol.Protocol;
import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.codec.RedisCodec;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionProvider;

import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * A Lettuce client that a Spring factory creates but does not manage. It shares the factory's
 * client resources.
 */
final class SpringLettuceAdapter extends SpringAdapter {
    private final LettuceConnectionFactory factory;
    private AbstractRedisClient client;

    SpringLettuceAdapter(LettuceConnectionFactory factory) {
        super(factory);
        this.factory = factory;
    }

    @Override
    @SuppressWarnings("unchecked") // The provider's codec is for strings.
    Opened open() {
        List<Class<?>> types = List.of(AbstractRedisClient.class, RedisCodec.class);
        LettuceConnectionProvider provider =
                (LettuceConnectionProvider)
                        call(
                                factory,
                                "doCreateConnectionProvider",
                                types,
                                client(),
                                StringCodec.UTF8);
        StatefulConnection<String, String> connection =
                provider.getConnection(StatefulConnection.class);
        Adapter adapter =
                LettuceAdapter.of(
                        connection,
                        () -> provider.getConnection(StatefulRedisPubSubConnection.class));
        return new Opened(adapter, () -> LettuceAdapter.closeAndWait(connection));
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
            client = (AbstractRedisClient) call(factory, "createClient", List.of());
        }
        return client;
    }
}
