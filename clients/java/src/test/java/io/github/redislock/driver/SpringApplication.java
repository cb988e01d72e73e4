package io.github.redislock.driver;

import io.github.redislock.RedisConnector;
import io.github.redislock.SpringConnector;
import io.lettuce.core.ReadFrom;

import org.springframework.context.support.GenericApplicationContext;
import org.springframework.data.redis.connection.RedisClusterConfiguration;
import org.springframework.data.redis.connection.RedisConfiguration;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisNode;
import org.springframework.data.redis.connection.RedisSentinelConfiguration;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisClientConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;

import java.nio.charset.StandardCharsets;
import java.util.function.Consumer;

final class SpringApplication implements Application {
    private final GenericApplicationContext context = new GenericApplicationContext();
    private final RedisConnectionFactory factory;

    SpringApplication(String client, Settings settings) {
        RedisConfiguration servers = servers(settings);
        if (settings.password() != null) {
            ((RedisConfiguration.WithPassword) servers).setPassword(settings.password());
        }
        factory =
                client.equals("spring-jedis")
                        ? jedis(servers, settings.tls())
                        : lettuce(servers, settings);
        context.registerBean(RedisConnectionFactory.class, () -> factory);
        context.refresh();
    }

    @Override
    public RedisConnector connector() {
        return new SpringConnector(factory);
    }

    @Override
    public void get(String key) {
        new StringRedisTemplate(factory).opsForValue().get(key);
    }

    @Override
    public void listen(String channel, Consumer<String> handler) {
        factory.getConnection()
                .subscribe(
                        (message, pattern) ->
                                handler.accept(
                                        new String(message.getBody(), StandardCharsets.UTF_8)),
                        channel.getBytes(StandardCharsets.UTF_8));
    }

    @Override
    public void close() {
        context.close();
    }

    private static RedisConfiguration servers(Settings settings) {
        return switch (settings.kind()) {
            case "cluster" ->
                    new RedisClusterConfiguration().clusterNode(settings.host(), settings.port());
            case "sentinel" ->
                    new RedisSentinelConfiguration()
                            .master("main")
                            .sentinel(new RedisNode(settings.host(), settings.port()));
            default -> new RedisStandaloneConfiguration(settings.host(), settings.port());
        };
    }

    private static RedisConnectionFactory lettuce(RedisConfiguration servers, Settings settings) {
        var config = LettuceClientConfiguration.builder();
        if (settings.readsReplicas()) {
            config.readFrom(ReadFrom.REPLICA_PREFERRED);
        }
        if (settings.tls()) {
            config.useSsl();
        }
        return new LettuceConnectionFactory(servers, config.build());
    }

    private static RedisConnectionFactory jedis(RedisConfiguration servers, boolean tls) {
        var config = JedisClientConfiguration.builder();
        config.usePooling();
        if (tls) {
            config.useSsl();
        }
        if (servers instanceof RedisClusterConfiguration cluster) {
            return new JedisConnectionFactory(cluster, config.build());
        }
        if (servers instanceof RedisSentinelConfiguration sentinel) {
            return new JedisConnectionFactory(sentinel, config.build());
        }
        return new JedisConnectionFactory((RedisStandaloneConfiguration) servers, config.build());
    }
}
