package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import redis.clients.jedis.Connection;
import redis.clients.jedis.exceptions.JedisConnectionException;

import java.util.concurrent.CompletableFuture;

/** Jedis reads replies only by blocking, so a pending request takes a thread. */
final class JedisBlockingConnection implements BlockingConnection {
    private final Connection connection;
    private final JedisCommands commands;
    private boolean isClosed;

    JedisBlockingConnection(Connection connection, JedisCommands commands) {
        this.connection = connection;
        this.commands = commands;
    }

    @Override
    public void send(Attempt attempt) {
        CompletableFuture.supplyAsync(
                        () -> {
                            write(attempt.request);
                            return connection.getOne();
                        },
                        Scheduler.SYSTEM)
                .whenComplete(attempt::complete);
    }

    @Override
    public synchronized void close() {
        isClosed = true;
        JedisNode.close(connection);
    }

    private synchronized void write(Request request) {
        // Jedis would reopen the socket.
        if (isClosed) {
            throw new JedisConnectionException("the connection is closed");
        }
        connection.setSoTimeout(0);
        connection.sendCommand(commands.build(request));
        // Flush here, or close() could flush the same bytes a second time.
        connection.getMany(0);
    }
}
