package io.github.redislock;

import io.github.redislock.internal.adapter.jedis.JedisAdapter;
import io.github.redislock.internal.api.BuiltInConnector;

import redis.clients.jedis.UnifiedJedis;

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
        super(JedisAdapter.of(Objects.requireNonNull(jedis, "jedis")));
    }
}
