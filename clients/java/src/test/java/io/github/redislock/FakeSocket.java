package io.github.redislock;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.jedis.JedisAdapter;
import io.github.redislock.internal.adapter.jedis.JedisCommands;

import org.apache.commons.pool2.PooledObject;
import org.apache.commons.pool2.impl.DefaultPooledObject;

import redis.clients.jedis.Connection;
import redis.clients.jedis.ConnectionFactory;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.JedisSocketFactory;
import redis.clients.jedis.providers.PooledConnectionProvider;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;

/** An in-memory socket for Jedis. A subclass supplies the server's replies. */
public abstract class FakeSocket extends Socket {
    private InputStream unread = InputStream.nullInputStream();
    private volatile int timeout;

    /** Returns the package's adapter for a Jedis client that gets its sockets from this factory. */
    public static Adapter adapterOver(JedisSocketFactory sockets) {
        var config = DefaultJedisClientConfig.builder().build();
        var factory =
                new ConnectionFactory(sockets, config) {
                    @Override
                    public PooledObject<Connection> makeObject() {
                        // This constructor of Connection sends no handshake commands.
                        Connection connection = new Connection(sockets);
                        connection.connect();
                        return new DefaultPooledObject<>(connection);
                    }
                };
        ConnectionPoolConfig unregistered = new ConnectionPoolConfig();
        unregistered.setJmxEnabled(false);
        unregistered.setTimeBetweenEvictionRuns(Duration.ZERO);
        return JedisAdapter.of(
                        new PooledConnectionProvider(factory, unregistered),
                        new JedisCommands(key -> key.getBytes(StandardCharsets.UTF_8)))
                .orElseThrow();
    }

    protected abstract void onRequest(List<String> words) throws IOException;

    /** Returns the next reply in RESP. A timeout of 0 means no time limit. */
    protected abstract String nextReply(int timeoutMillis) throws IOException;

    @Override
    public InputStream getInputStream() {
        return new InputStream() {
            @Override
            public int read() {
                throw new UnsupportedOperationException("Jedis fills its buffer");
            }

            @Override
            public int read(byte[] bytes, int offset, int length) throws IOException {
                if (unread.available() == 0) {
                    unread =
                            new ByteArrayInputStream(
                                    nextReply(timeout).getBytes(StandardCharsets.UTF_8));
                }
                return unread.read(bytes, offset, length);
            }
        };
    }

    @Override
    public OutputStream getOutputStream() {
        return new ByteArrayOutputStream() {
            @Override
            public void flush() throws IOException {
                Iterator<String> lines = toString(StandardCharsets.UTF_8).lines().iterator();
                reset();
                while (lines.hasNext()) {
                    List<String> words = new ArrayList<>();
                    for (int left = Integer.parseInt(lines.next().substring(1)); left > 0; left--) {
                        lines.next();
                        words.add(lines.next());
                    }
                    onRequest(words);
                }
            }
        };
    }

    @Override
    public void setSoTimeout(int millis) {
        timeout = millis;
    }

    @Override
    public int getSoTimeout() {
        return timeout;
    }

    @Override
    public boolean isBound() {
        return true;
    }

    @Override
    public boolean isConnected() {
        return true;
    }
}
