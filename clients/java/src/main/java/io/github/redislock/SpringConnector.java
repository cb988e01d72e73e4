package io.github.redislock;

import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * Connects locks with the settings of Spring Data Redis's {@code LettuceConnectionFactory} or
 * {@code JedisConnectionFactory}.
 *
 * <pre>{@code
 * RedisLocks locks = new RedisLocks(new SpringConnector(connectionFactory));
 * }</pre>
 *
 * <p>Spring stops the factory before it destroys beans, while their work may still hold locks. So
 * the connections are the connector's own, and work until the factory is destroyed. Keys are sent
 * in UTF-8, without a prefix.
 */
public final class SpringConnector extends BuiltInConnector {
    private static final long CONNECT_TIMEOUT = TimeUnit.SECONDS.toNanos(10);

    /**
     * Connects if it can. If the server is down, the application starts all the same and connects
     * later.
     */
    public SpringConnector(RedisConnectionFactory factory) {
        super(adapt(Objects.requireNonNull(factory, "factory")));
        // Loading a Redis client's classes can take longer than the first tryLock() waits.
        CompletableFuture<Void> connected =
                CompletableFuture.runAsync(transport.adapter::findPrimary, Scheduler.BLOCKING);
        transport.keepConnectedUntil(connected);
        Scheduler.await(connected, CONNECT_TIMEOUT);
    }

    private static Adapter adapt(RedisConnectionFactory factory) {
        Object target = AopProxyUtils.getSingletonTarget(factory);
        if (target instanceof RedisConnectionFactory proxied) {
            return adapt(proxied);
        }
        if (factory instanceof LettuceConnectionFactory lettuce) {
            return new SpringLettuceAdapter(lettuce);
        }
        if (factory instanceof JedisConnectionFactory jedis) {
            return new SpringJedisAdapter(jedis);
        }
        throw new IllegalArgumentException(
                "factory must be a LettuceConnectionFactory or a JedisConnectionFactory, not "
                        + factory.getClass().getName());
    }
}
