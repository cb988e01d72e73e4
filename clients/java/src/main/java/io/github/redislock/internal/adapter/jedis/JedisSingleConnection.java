package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.PrivateName;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Replies;
import io.github.redislock.internal.runtime.Log;

import org.apache.commons.pool2.impl.GenericObjectPoolConfig;

import redis.clients.jedis.Connection;
import redis.clients.jedis.ConnectionFactory;
import redis.clients.jedis.ConnectionPool;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.JedisClientConfig;
import redis.clients.jedis.JedisSocketFactory;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisDataException;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.util.Pool;

import java.util.Optional;
import java.util.regex.Pattern;

/**
 * A Jedis client over one connection, which no second thread may use: it would take the
 * application's replies. Locks open copies of that connection, and borrow it only if no copy can
 * ever work.
 */
final class JedisSingleConnection {
    private static final Pattern DATABASE = Pattern.compile(" db=(\\d+)");
    private static final Pattern USER = Pattern.compile(" user=(\\S*)");
    private static final String NO_DATABASE = "CLIENT INFO does not name the database";

    private JedisSingleConnection() {}

    /** Returns nothing for any other client. Uses the connection once, on the caller's thread. */
    static Optional<Adapter> adapterFor(UnifiedJedis jedis, JedisCommands commands) {
        return PrivateName.read(
                        jedis,
                        Connection.class,
                        PrivateName.JEDIS_EXECUTOR,
                        PrivateName.JEDIS_ONLY_CONNECTION)
                .map(connection -> adapterFor(connection, commands));
    }

    private static Adapter adapterFor(Connection connection, JedisCommands commands) {
        try {
            Pool<?> pool = poolLike(connection);
            return new JedisServerAdapter(() -> pool, commands);
        } catch (JedisException failure) {
            if (connection.isBroken() || !isLasting(failure)) {
                throw failure;
            }
            Log.warnNow(
                    "locks borrow the only connection of this Jedis client, so nothing else may use"
                            + " it. Pass a client with a pool instead",
                    "it cannot be copied: " + Errors.describe(failure));
            return new JedisOnlyConnectionAdapter(connection, commands);
        }
    }

    /** A refused login, right or command lasts. An outage, or a full or busy server, passes. */
    private static boolean isLasting(JedisException failure) {
        return NO_DATABASE.equals(failure.getMessage())
                || (Errors.isRefusal(failure) && !Errors.isFull(failure));
    }

    private static Pool<?> poolLike(Connection connection) {
        String original = describe(connection);
        if (original.equals("QUEUED")) {
            throw new JedisDataException("the only connection of the Jedis client is inside MULTI");
        }
        DefaultJedisClientConfig.Builder config =
                DefaultJedisClientConfig.builder().database(database(original));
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
            if (!field(USER, describe(copy)).equals(field(USER, original))) {
                requireRightToLock(copy);
            }
        } finally {
            pool.clear();
        }
        return pool;
    }

    /** Only the server knows, since the application may have sent SELECT or AUTH in any way. */
    private static String describe(Connection connection) {
        // Another connector may have borrowed the connection.
        synchronized (connection) {
            return Replies.text(
                    connection.executeCommand(JedisCommands.named("CLIENT").addObjects("INFO")));
        }
    }

    /** The server checks rights before it refuses the empty owner. The keys are not known yet. */
    private static void requireRightToLock(Connection copy) {
        try {
            copy.executeCommand(
                    JedisCommands.named("LOCK.ACQUIRE").addObjects("redis-lock:probe", "", "0"));
        } catch (JedisDataException refusal) {
            if (Errors.code(refusal).equals("NOPERM") && refusal.getMessage().contains("to run")) {
                throw refusal;
            }
        }
    }

    private static int database(String description) {
        return field(DATABASE, description)
                .map(Integer::parseInt)
                .orElseThrow(() -> new JedisDataException(NO_DATABASE));
    }

    private static Optional<String> field(Pattern name, String description) {
        return name.matcher(description).results().findFirst().map(match -> match.group(1));
    }
}
