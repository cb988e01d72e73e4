package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.LockException;
import io.github.redislock.internal.adapter.PrivateName;
import io.github.redislock.internal.protocol.Replies;

import org.apache.commons.pool2.impl.GenericObjectPoolConfig;

import redis.clients.jedis.Connection;
import redis.clients.jedis.ConnectionFactory;
import redis.clients.jedis.ConnectionPool;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.JedisClientConfig;
import redis.clients.jedis.JedisSocketFactory;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.util.Pool;

import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A Jedis client over one connection, which no second thread may use: it would take the
 * application's replies. Locks open copies of that connection instead.
 */
final class JedisSingleConnection {
    private static final Pattern DATABASE = Pattern.compile(" db=(\\d+)");

    private JedisSingleConnection() {}

    /** Returns nothing for any other client. Uses the connection once, on the caller's thread. */
    static Optional<Pool<?>> poolLike(UnifiedJedis jedis) {
        return PrivateName.read(
                        jedis,
                        Connection.class,
                        PrivateName.JEDIS_EXECUTOR,
                        PrivateName.JEDIS_ONLY_CONNECTION)
                .map(JedisSingleConnection::poolLike);
    }

    private static Pool<?> poolLike(Connection connection) {
        DefaultJedisClientConfig.Builder config =
                DefaultJedisClientConfig.builder().database(database(connection));
        PrivateName.read(connection, JedisClientConfig.class, PrivateName.JEDIS_CONFIG)
                .map(JedisClientConfig::getCredentialsProvider)
                .ifPresent(config::credentialsProvider);
        JedisSocketFactory sockets =
                PrivateName.read(connection, JedisSocketFactory.class, PrivateName.JEDIS_SOCKETS)
                        .orElseThrow(PrivateName.JEDIS_SOCKETS::missing);
        // Nobody closes this pool, and only its factory is used.
        GenericObjectPoolConfig<Connection> unregistered = new GenericObjectPoolConfig<>();
        unregistered.setJmxEnabled(false);
        ConnectionPool pool =
                new ConnectionPool(new ConnectionFactory(sockets, config.build()), unregistered);
        try (Connection copy = pool.getResource()) {
            database(copy);
        } catch (JedisException refused) {
            throw new IllegalArgumentException(
                    "locks cannot share the only connection of this Jedis client, nor open another"
                            + " like it: pass a client with a pool",
                    refused);
        } finally {
            pool.clear();
        }
        return pool;
    }

    /** Only the server knows, since the application may have sent {@code SELECT} in any way. */
    private static int database(Connection connection) {
        Object info = connection.executeCommand(JedisCommands.named("CLIENT").add("INFO"));
        Matcher database = DATABASE.matcher(Replies.text(info));
        if (!database.find()) {
            throw new LockException(
                    "CLIENT INFO does not name the database of the connection", null);
        }
        return Integer.parseInt(database.group(1));
    }
}
