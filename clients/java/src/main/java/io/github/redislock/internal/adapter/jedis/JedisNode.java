package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Protocol;

import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.Connection;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.exceptions.JedisConnectionException;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.util.Pool;

import java.net.SocketTimeoutException;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/**
 * The package's own connections to one server. They come from the factory of the application's
 * pool, but do not count against that pool, so neither side can starve the other.
 */
final class JedisNode {
    private static final int TIMEOUT_MILLIS =
            (int) TimeUnit.NANOSECONDS.toMillis(Protocol.ATTEMPT_TIMEOUT);

    private final Pool<?> pool;
    private final Deque<Connection> idle = new ArrayDeque<>();

    /** Rises at each disconnect, so that connections in use at that time are not kept either. */
    private volatile int generation;

    private volatile boolean hasFailed;

    JedisNode(Pool<?> pool) {
        this.pool = pool;
    }

    /** Returns whether the client was closed, or has stopped using this server. */
    boolean isRetired() {
        return pool.isClosed();
    }

    boolean hasFailed() {
        return hasFailed;
    }

    /** Sends a pipeline. An error reply is an exception in the list. */
    List<Object> execute(List<CommandArguments> commands, boolean isRepeatable) {
        return withConnection(
                isRepeatable,
                connection -> {
                    commands.forEach(connection::sendCommand);
                    return connection.getMany(commands.size());
                });
    }

    /** Runs a call, and a repeatable one again if an idle connection turns out to be broken. */
    <T> T withConnection(boolean isRepeatable, Function<Connection, T> call) {
        if (isRetired()) {
            throw new JedisConnectionException("the pool of the Jedis client is closed");
        }
        Connection reused = takeIdle();
        if (reused != null) {
            try {
                return use(reused, call);
            } catch (JedisConnectionException failure) {
                if (!isRepeatable || failure.getCause() instanceof SocketTimeoutException) {
                    throw failure;
                }
                // The server has probably closed the connection while it was idle.
            }
        }
        return use(open(), call);
    }

    /** Blocks for as long as the subscription lasts. */
    void subscribe(Subscription subscription) {
        Connection connection = open();
        JedisPubSub listener = JedisCommands.listener(subscription);
        Runnable close =
                () -> {
                    synchronized (listener) {
                        close(connection);
                    }
                };
        subscription.attach(close, () -> !isRetired());
        // Not PING: Jedis ends a subscription at any error reply, such as a missing right.
        subscription.pingWith(
                () -> {
                    synchronized (listener) {
                        // Jedis would reopen the socket.
                        if (connection.isConnected()) {
                            listener.subscribe(subscription.channel);
                        }
                    }
                });
        try {
            listener.proceed(connection, subscription.channel);
        } finally {
            close.run();
        }
    }

    void disconnect() {
        List<Connection> unused;
        synchronized (this) {
            generation++;
            unused = List.copyOf(idle);
            idle.clear();
        }
        unused.forEach(JedisNode::close);
    }

    private <T> T use(Connection connection, Function<Connection, T> call) {
        int startGeneration = generation;
        boolean isSound = false;
        try {
            connection.setSoTimeout(TIMEOUT_MILLIS);
            T result = call.apply(connection);
            isSound = !connection.isBroken();
            return result;
        } finally {
            hasFailed = !isSound;
            if (!isSound || !keep(connection, startGeneration)) {
                close(connection);
            }
        }
    }

    private synchronized Connection takeIdle() {
        return idle.pollFirst();
    }

    private synchronized boolean keep(Connection connection, int startGeneration) {
        return generation == startGeneration && !isRetired() && idle.offerFirst(connection);
    }

    Connection open() {
        try {
            return (Connection) pool.getFactory().makeObject().getObject();
        } catch (Exception failure) {
            hasFailed = true;
            Throwable[] reasons = failure.getSuppressed();
            if (failure instanceof JedisConnectionException
                    && failure.getCause() == null
                    && reasons.length > 0) {
                // Jedis keeps "connection refused" out of the chain of causes.
                throw new JedisConnectionException(failure.getMessage(), reasons[0]);
            }
            throw failure instanceof RuntimeException unchecked
                    ? unchecked
                    : new JedisConnectionException(failure);
        }
    }

    static void close(Connection connection) {
        try {
            connection.close();
        } catch (JedisException unflushed) {
            // Jedis has closed the socket all the same.
        }
    }
}
