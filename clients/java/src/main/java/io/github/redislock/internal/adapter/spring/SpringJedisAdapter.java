package io.github.redislock.internal.adapter.spring;

import io.github.redislock.internal.adapter.PrivateName;
import io.github.redislock.internal.adapter.SetUp;
import io.github.redislock.internal.adapter.jedis.JedisAdapter;
import io.github.redislock.internal.adapter.jedis.JedisCommands;

import org.springframework.data.redis.connection.RedisNode;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;

import redis.clients.jedis.Connection;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisClientConfig;
import redis.clients.jedis.providers.ClusterConnectionProvider;
import redis.clients.jedis.providers.ConnectionProvider;
import redis.clients.jedis.providers.PooledConnectionProvider;
import redis.clients.jedis.providers.SentineledConnectionProvider;

import java.nio.charset.StandardCharsets;
import java.util.Set;
import java.util.stream.Collectors;

/** Jedis connections with the settings of a Spring factory. */
final class SpringJedisAdapter extends SpringAdapter {
    private static final JedisCommands COMMANDS =
            new JedisCommands(key -> key.getBytes(StandardCharsets.UTF_8));

    private final JedisConnectionFactory factory;

    SpringJedisAdapter(JedisConnectionFactory factory) {
        super(PrivateName.SPRING_JEDIS_STATE.reader(factory));
        this.factory = factory;
    }

    @Override
    Opened open() {
        if (isInState("CREATED")) {
            // Its client settings may still be the defaults, which name another database.
            throw new IllegalStateException("the JedisConnectionFactory has not been started");
        }
        JedisClientConfig config =
                PrivateName.read(factory, JedisClientConfig.class, PrivateName.SPRING_JEDIS_CONFIG)
                        .orElseThrow(PrivateName.SPRING_JEDIS_CONFIG::missing);
        if (factory.isRedisClusterAware()) {
            var provider =
                    new ClusterConnectionProvider(
                            addresses(factory.getClusterConfiguration().getClusterNodes()), config);
            return opened(provider, provider::close);
        }
        if (factory.isRedisSentinelAware()) {
            RedisSentinelConfiguration sentinel = factory.getSentinelConfiguration();

            var sentinelConfig =
                    (JedisClientConfig)
                            PrivateName.SPRING_JEDIS_SENTINEL_CONFIG.call(factory, sentinel);
            var provider =
                    new SentineledConnectionProvider(
                            sentinel.getMaster().getName(),
                            config,
                            addresses(sentinel.getSentinels()),
                            sentinelConfig);
            return opened(provider, provider::close);
        }
        var provider =
                new PooledConnectionProvider(
                        new HostAndPort(factory.getHostName(), factory.getPort()), config);
        return opened(SetUp.orClose(provider::close, () -> probed(provider)), provider::close);
    }

    private static ConnectionProvider probed(ConnectionProvider provider) {
        try (Connection probe = provider.getConnection()) {
            // Connecting once loads the classes, those of TLS above all. The pool itself is not
            // used.
            probe.setBroken();
        } catch (RuntimeException failure) {
            throw JedisCommands.explainConnectFailure(failure);
        }
        return provider;
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return JedisCommands.isUnanswered(failure);
    }

    private static Opened opened(ConnectionProvider provider, Runnable close) {
        PrivateName needed =
                provider instanceof ClusterConnectionProvider
                        ? PrivateName.JEDIS_SLOTS
                        : PrivateName.JEDIS_PRIMARY_POOL;
        return new Opened(
                SetUp.orClose(
                        close,
                        () -> JedisAdapter.of(provider, COMMANDS).orElseThrow(needed::missing)),
                close);
    }

    private static Set<HostAndPort> addresses(Set<RedisNode> nodes) {
        return nodes.stream()
                .map(node -> new HostAndPort(node.getHost(), node.getPort()))
                .collect(Collectors.toSet());
    }
}
