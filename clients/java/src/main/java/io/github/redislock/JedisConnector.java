package io.github.redislock;

import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.providers.ConnectionProvider;

import java.util.Objects;

/**
 * Sends the commands of locks to the servers of a Jedis client: a {@code RedisClient}, {@code
 * RedisClusterClient} or {@code RedisSentinelClient}, or the older {@code JedisPooled}, {@code
 * JedisCluster} or {@code JedisSentineled}.
 *
 * <pre>{@code
 * RedisLocks locks = new RedisLocks(new JedisConnector(jedis));
 * }</pre>
 *
 * <p>Locks take nothing from the client's pool. They open up to four connections per server with
 * its settings, and one for notifications.
 */
public final class JedisConnector extends BuiltInConnector {
    public JedisConnector(UnifiedJedis jedis) {
        super(adapt(Objects.requireNonNull(jedis, "jedis")));
    }

    private static Adapter adapt(UnifiedJedis jedis) {
        JedisCommands commands = JedisCommands.withKeysOf(jedis);
        return Internals.read(jedis, ConnectionProvider.class, "provider")
                .flatMap(provider -> JedisAdapter.of(provider, commands))
                .orElseGet(() -> new JedisBorrowingAdapter(jedis, commands));
    }
}
