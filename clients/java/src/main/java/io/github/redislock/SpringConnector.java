package io.github.redislock;

import io.github.redislock.internal.adapter.spring.SpringAdapter;
import io.github.redislock.internal.api.BuiltInConnector;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.Transport;

import org.springframework.data.redis.connection.RedisConnectionFactory;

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
        super(SpringAdapter.of(Objects.requireNonNull(factory, "factory")));
        Transport transport = transportOf(this);
        // Loading a Redis client's classes can take longer than the first tryLock() waits.
        CompletableFuture<Void> connected =
                CompletableFuture.runAsync(transport.adapter::findPrimary, Scheduler.SYSTEM);
        transport.keepConnectedUntil(connected);
        Scheduler.await(connected, CONNECT_TIMEOUT);
    }
}
