package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.LockException;
import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;

import redis.clients.jedis.Connection;

import java.util.Iterator;
import java.util.List;

/**
 * The adapter for a Jedis client with a single connection, if the package cannot open a second one
 * like it. The package's threads take turns on the application's connection.
 */
final class JedisOnlyConnectionAdapter implements Adapter, Adapter.Server {
    private final Connection connection;
    private final JedisCommands commands;

    JedisOnlyConnectionAdapter(Connection connection, JedisCommands commands) {
        this.connection = connection;
        this.commands = commands;
    }

    @Override
    public Key encode(String name) {
        return commands.encode(name);
    }

    @Override
    public boolean takesAnnouncedGrants() {
        return false;
    }

    @Override
    public Server route(Key key) {
        return this;
    }

    @Override
    public Style style() {
        return Style.BLOCKING_PIPELINE;
    }

    @Override
    public void send(List<Attempt> attempts) {
        Iterator<Object> replies = execute(attempts).iterator();
        for (Attempt attempt : attempts) {
            Object reply = replies.next();
            attempt.complete(reply, reply instanceof Throwable error ? error : null);
        }
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return JedisCommands.isUnanswered(failure);
    }

    @Override
    public void subscribe(Subscription subscription) {
        throw new UnsupportedOperationException("the Jedis client has only one connection");
    }

    private List<Object> execute(List<Attempt> attempts) {
        synchronized (connection) {
            // Fail here, or Jedis would reconnect without authentication and in database 0.
            if (connection.isBroken() || !connection.isConnected()) {
                throw new LockException(
                        "the only connection of the Jedis client is broken or closed", null);
            }
            int timeout = connection.getSoTimeout();
            // Disable the read timeout: after one, Jedis marks the connection as broken for good.
            connection.setSoTimeout(0);
            attempts.forEach(attempt -> connection.sendCommand(commands.build(attempt.request)));
            List<Object> replies = connection.getMany(attempts.size());
            connection.setSoTimeout(timeout);
            return replies;
        }
    }
}
