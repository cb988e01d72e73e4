package io.github.redislock.driver;

import io.github.redislock.JedisConnector;
import io.github.redislock.RedisConnector;

import org.apache.commons.pool2.impl.GenericObjectPoolConfig;

import redis.clients.jedis.CommandKeyArgumentPreProcessor;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisClientConfig;
import redis.clients.jedis.JedisCluster;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.providers.SentineledConnectionProvider;

import java.util.Set;
import java.util.function.Consumer;

@SuppressWarnings("deprecation") // Only the older ways exist in all versions.
final class JedisApplication implements Application {
    private final UnifiedJedis jedis;

    JedisApplication(Settings settings) {
        var config =
                DefaultJedisClientConfig.builder()
                        .password(settings.password())
                        .ssl(settings.tls());
        ConnectionPoolConfig pool = new ConnectionPoolConfig();
        if (settings.pool() > 0) {
            pool.setMaxTotal(settings.pool());
        }
        boolean isBeforeJedis8 = UnifiedJedis.class.getResource("JedisPooled.class") != null;
        try {
            jedis =
                    isBeforeJedis8
                            ? construct(settings, config.build(), pool)
                            : Builders.build(settings, config, pool);
        } catch (ReflectiveOperationException failure) {
            throw new IllegalStateException(failure);
        }
    }

    @Override
    public RedisConnector connector() {
        return new JedisConnector(jedis);
    }

    @Override
    public void get(String key) {
        jedis.get(key);
    }

    @Override
    public void blpop(String key) {
        jedis.blpop(60, key);
    }

    @Override
    public void listen(String channel, Consumer<String> handler) {
        JedisPubSub listener =
                new JedisPubSub() {
                    @Override
                    public void onMessage(String source, String message) {
                        handler.accept(message);
                    }
                };
        jedis.subscribe(listener, channel);
    }

    @Override
    public void close() {
        jedis.close();
    }

    /** Uses what Jedis 8, against which this is compiled, has removed. */
    private static UnifiedJedis construct(
            Settings settings, JedisClientConfig config, ConnectionPoolConfig pool)
            throws ReflectiveOperationException {
        HostAndPort address = new HostAndPort(settings.host(), settings.port());
        Object jedis =
                switch (settings.kind()) {
                    case "cluster" ->
                            new JedisCluster(
                                    Set.of(address),
                                    config,
                                    JedisCluster.DEFAULT_MAX_ATTEMPTS,
                                    pool);
                    case "sentinel" ->
                            Class.forName("redis.clients.jedis.JedisSentineled")
                                    .getConstructor(SentineledConnectionProvider.class)
                                    .newInstance(
                                            new SentineledConnectionProvider(
                                                    "main", config, pool, Set.of(address), config));
                    default ->
                            Class.forName("redis.clients.jedis.JedisPooled")
                                    .getConstructor(
                                            HostAndPort.class,
                                            JedisClientConfig.class,
                                            GenericObjectPoolConfig.class)
                                    .newInstance(address, config, pool);
                };
        if (!settings.prefix().isEmpty()) {
            CommandKeyArgumentPreProcessor prefixer = key -> settings.prefix() + key;
            UnifiedJedis.class
                    .getMethod("setKeyArgumentPreProcessor", CommandKeyArgumentPreProcessor.class)
                    .invoke(jedis, prefixer);
        }
        return (UnifiedJedis) jedis;
    }

    /** A class of its own, so that it is not loaded with older versions. */
    private static final class Builders {
        static UnifiedJedis build(
                Settings settings,
                DefaultJedisClientConfig.Builder config,
                ConnectionPoolConfig pool) {
            if (!settings.prefix().isEmpty()) {
                config.commandKeyArgumentPreProcessor(key -> settings.prefix() + key);
            }
            HostAndPort address = new HostAndPort(settings.host(), settings.port());
            var builder =
                    switch (settings.kind()) {
                        case "cluster" ->
                                redis.clients.jedis.RedisClusterClient.builder()
                                        .nodes(Set.of(address));
                        case "sentinel" ->
                                RedisSentinelClient.builder()
                                        .sentinels(Set.of(address))
                                        .masterName("main");
                        default -> RedisClient.builder().hostAndPort(address);
                    };
            builder.clientConfig(config.build());
            builder.poolConfig(pool);
            return builder.build();
        }
    }
}
