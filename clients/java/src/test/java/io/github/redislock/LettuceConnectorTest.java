package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisCommandExecutionException;
import io.lettuce.core.RedisURI;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.event.command.CommandListener;
import io.lettuce.core.support.ConnectionPoolSupport;

import org.apache.commons.pool2.impl.GenericObjectPoolConfig;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import java.nio.ByteBuffer;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** Runs with every version of the table. */
@Timeout(120)
class LettuceConnectorTest {
    private final ServerProcess server = new ServerProcess();
    private final RedisClient client =
            RedisClient.create(RedisURI.create(ServerProcess.HOST, server.port));
    private final StatefulRedisConnection<String, String> connection = client.connect();
    private final RedisLocks locks =
            new RedisLocks(new LettuceConnector(connection, client::connectPubSub));

    LettuceConnectorTest() throws Exception {}

    @AfterEach
    void close() {
        locks.close();
        client.shutdown();
        server.close();
    }

    @Test
    void lockingOnTheEventLoopFailsAndSendsNothing() throws Exception {
        Future<Void> callback =
                connection
                        .async()
                        .blpop(0, "jobs")
                        .thenRun(locks.get("k")::lock)
                        .toCompletableFuture();
        server.call("RPUSH jobs 1");
        assertInstanceOf(
                IllegalStateException.class,
                assertThrows(ExecutionException.class, callback::get).getCause());
        assertEquals(0, connection.sync().exists("k"));
    }

    @Test
    void aReplacementConnectionUsesTheSelectedDatabase() throws Exception {
        connection.sync().select(3);
        connection.async().blpop(0, "jobs");
        assertTrue(locks.get("k").tryLock(30, TimeUnit.SECONDS));
        assertTrue(server.call("INFO keyspace").contains("db3:keys=1"));
        locks.get("k").unlock();
        connection.close();
        ServerProcess.waitUntil(
                "the replacement is closed", () -> server.info("connected_clients") == 1);
    }

    @Test
    void aConnectionToAnotherServerIsNoReplacement() throws Exception {
        try (ServerProcess other = new ServerProcess();
                RedisLocks mixed =
                        new RedisLocks(
                                new LettuceConnector(
                                        connection,
                                        () ->
                                                client.connectPubSub(
                                                        RedisURI.create(
                                                                ServerProcess.HOST,
                                                                other.port))))) {
            server.call("CONFIG SET min-replicas-to-write 1");
            assertThrows(
                    RedisCommandExecutionException.class,
                    () -> mixed.get("k").tryLock(2, TimeUnit.SECONDS));
        }
    }

    @Test
    void aKeyThatTheCodecRefusesIsNotRetried() {
        StringCodec strict =
                new StringCodec() {
                    @Override
                    public ByteBuffer encodeKey(String key) {
                        throw new IllegalArgumentException("no tenant");
                    }
                };
        try (RedisLocks refused =
                new RedisLocks(
                        new LettuceConnector(client.connect(strict), client::connectPubSub))) {
            assertThrows(IllegalArgumentException.class, refused.get("k")::lock);
        }
    }

    @Test
    void commandTimeoutsAndListenersWork() throws Exception {
        client.setOptions(ClientOptions.builder().timeoutOptions(TimeoutOptions.enabled()).build());
        client.addListener(new CommandListener() {});
        try (RedisLocks timed =
                new RedisLocks(new LettuceConnector(client.connect(), client::connectPubSub))) {
            timed.get("k").run(() -> assertEquals(":1", server.call("EXISTS k")));
        }
    }

    @Test
    void aPooledConnectionWorks() throws Exception {
        var config = new GenericObjectPoolConfig<StatefulRedisConnection<String, String>>();
        try (var pool = ConnectionPoolSupport.createGenericObjectPool(client::connect, config);
                RedisLocks pooled =
                        new RedisLocks(
                                new LettuceConnector(pool.borrowObject(), client::connectPubSub))) {
            pooled.get("订单", LockOptions.DEFAULT.withOwner("仓库")).lock();
            assertTrue(server.call("LOCK.INFO 订单").contains("仓库"));
            pooled.get("订单").unlock();
        }
    }
}
