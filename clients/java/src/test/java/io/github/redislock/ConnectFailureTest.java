package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.protocol.Errors;

import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

import redis.clients.jedis.Connection;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.UnifiedJedis;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** Checks that the error of a lock call names the reason why connecting failed. */
@Timeout(120)
class ConnectFailureTest {
    @AutoClose private final ServerProcess server = new ServerProcess();

    ConnectFailureTest() throws Exception {
        // This constructor exists to declare the exception of the field initializer.
    }

    /**
     * Without a wait, the call times out before Jedis does. With a wait of 1.5 s, Jedis times out
     * first.
     */
    @ParameterizedTest
    @CsvSource({"false, 0", "false, 1500", "true, 0"})
    void tlsOnAPlainPortIsNamed(boolean isQuorum, int wait) {
        assertNames("TLS", server.port, isQuorum, wait);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aRefusedCertificateIsNamed(boolean isQuorum, @TempDir Path folder) throws Exception {
        int port = new WatchedSockets(server.port).useTls(server, folder);
        assertNames("certification path", port, isQuorum, 1500);
    }

    /**
     * If a password is set, the client receives the {@code maxclients} error as the reply to its
     * login.
     */
    @ParameterizedTest
    @ValueSource(strings = {"", "secret"})
    void aFullCoordinatorIsLeftForTheNext(String password) throws Exception {
        try (ServerProcess full = server.startCoordinator();
                ServerProcess next = server.startCoordinator();
                Connection last = new Connection(ServerProcess.HOST, full.port)) {
            last.sendCommand(
                    redis.clients.jedis.Protocol.Command.CONFIG,
                    "SET",
                    "maxclients",
                    "1",
                    "requirepass",
                    password);
            last.getOne();
            var config =
                    DefaultJedisClientConfig.builder()
                            .password(password.isEmpty() ? null : password)
                            .build();
            try (UnifiedJedis first =
                            redis.clients.jedis.RedisClient.builder()
                                    .hostAndPort(ServerProcess.HOST, full.port)
                                    .clientConfig(config)
                                    .build();
                    RedisLocks quorum =
                            RedisLocks.quorum(
                                    List.of(
                                            new JedisConnector(first),
                                            Connections.open("jedis", next.port)))) {
                quorum.get("k")
                        .run(
                                Duration.ofSeconds(30),
                                () -> assertEquals(":1", server.call("EXISTS k")));
            }
            assertTrue(next.call("INFO commandstats").toLowerCase().contains("lock.qacquire"));
        }
    }

    private static void assertNames(String cause, int port, boolean isQuorum, int wait) {
        try (UnifiedJedis jedis =
                        redis.clients.jedis.RedisClient.create(
                                "rediss://" + ServerProcess.HOST + ":" + port);
                RedisLocks locks =
                        isQuorum
                                ? RedisLocks.quorum(List.of(new JedisConnector(jedis)))
                                : new RedisLocks(new JedisConnector(jedis))) {
            String text =
                    Errors.describe(
                            assertThrows(
                                    RuntimeException.class,
                                    () -> locks.get("k").tryLock(wait, TimeUnit.MILLISECONDS)));
            assertTrue(text.contains(cause) && !text.contains("no answer"), text);
        }
    }
}
