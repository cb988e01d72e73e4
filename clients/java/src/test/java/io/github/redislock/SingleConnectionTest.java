package io.github.redislock;

import static io.github.redislock.ServerProcess.inThread;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.PrivateName;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import redis.clients.jedis.Connection;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Protocol.Command;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.exceptions.JedisBusyException;
import redis.clients.jedis.exceptions.JedisException;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import java.util.regex.Pattern;

/** A Jedis client that has one connection, and no mutex. Runs with the oldest Jedis too. */
@Timeout(120)
class SingleConnectionTest {
    private static final String BORROWED = "nothing else may use it";

    private final Warnings warnings = new Warnings();
    private final ServerProcess server = new ServerProcess();
    private final HostAndPort address = new HostAndPort(ServerProcess.HOST, server.port);

    SingleConnectionTest() throws Exception {
        server.call("ACL SETUSER shop on >secret ~* &* +@all");
        server.call("ACL SETUSER operator on >secret ~* &* +@all");
    }

    @AfterEach
    void close() {
        warnings.close();
        server.close();
    }

    @Test
    void locksUseItsDatabaseButNotItsConnection() throws Exception {
        var config = DefaultJedisClientConfig.builder().user("shop").password("secret").build();
        try (Connection connection = new Connection(address, config)) {
            // Before Jedis 7 the copy does not know the login, and the default user may lock too.
            String user =
                    PrivateName.read(connection, Object.class, PrivateName.JEDIS_CONFIG).isPresent()
                            ? "shop"
                            : "default";
            connection.select(3);
            try (RedisLocks locks = locksOn(connection)) {
                locks.get("k").lock();
                assertEquals(0, warnings.count(BORROWED));
                String clients = server.call("CLIENT LIST");
                for (String last : List.of("client|info user=shop", "lock.acquire user=" + user)) {
                    assertTrue(
                            Pattern.compile("(?i)db=3 .*" + Pattern.quote("cmd=" + last))
                                    .matcher(clients)
                                    .find(),
                            clients);
                }
                locks.get("k").unlock();
            }
        }
    }

    @ParameterizedTest
    @ValueSource(
            strings = {
                "shop -@all +select +lock.acquire +lock.renew +lock.release",
                "default -lock.acquire",
                "default -select",
                "default resetpass >other"
            })
    void whatCannotBeCopiedIsBorrowedWithAWarning(String rights) throws Exception {
        server.call("ACL SETUSER " + rights);
        try (Connection connection = logIn();
                RedisLocks locks = locksOn(connection)) {
            assertEquals(1, warnings.count(BORROWED));

            List<Future<?>> threads = new ArrayList<>();
            for (String key : List.of("k", "l", "m")) {
                RedisLock lock = locks.get(key);
                threads.add(
                        inThread(
                                () -> {
                                    for (int round = 0; round < 30; round++) {
                                        lock.run(() -> lock.extend(Duration.ofSeconds(30)));
                                    }
                                    return lock.tryLock();
                                }));
            }
            for (Future<?> thread : threads) {
                assertEquals(true, thread.get());
            }
            String keyspace = server.call("AUTH operator secret\r\nINFO keyspace");
            assertTrue(keyspace.contains("db3:keys=3"), keyspace);
        }
    }

    @Test
    void aBorrowedConnectionIsNotReopenedInAnotherDatabase() throws Exception {
        server.call("ACL SETUSER shop -client");
        Connection connection = logIn();
        try (RedisLocks locks = locksOn(connection)) {
            connection.disconnect();
            LockException failure = assertThrows(LockException.class, locks.get("k")::lock);
            assertTrue(failure.getMessage().contains("broken or closed"), failure::toString);
            assertEquals(":0", server.call("DBSIZE"));
        }
    }

    @Test
    void aFullServerIsAnErrorAndTheNextTryCopies() throws Exception {
        try (Connection connection = logIn()) {
            send(connection, Command.CONFIG, "SET", "maxclients", "1");
            assertNotBorrowed(connection);
            send(connection, Command.CONFIG, "SET", "maxclients", "100");
            assertCopied(connection);
        }
    }

    @Test
    void anAddressThatTakesNoConnectionsIsAnError() throws Exception {
        try (Connection connection = logIn()) {
            String elsewhere = String.valueOf(ServerProcess.freePort());
            send(connection, Command.CONFIG, "SET", "port", elsewhere);
            assertNotBorrowed(connection);
            send(connection, Command.CONFIG, "SET", "port", String.valueOf(server.port));
            assertCopied(connection);
        }
    }

    @Test
    void aServerThatIsBusyWithAScriptIsAnError() throws Exception {
        try (Connection connection = logIn()) {
            send(connection, Command.CONFIG, "SET", "lua-time-limit", "1");
            inThread(() -> server.call("EVAL \"while true do end\" 0"));
            try {
                ServerProcess.waitUntil("it is busy", () -> isBusy(connection));
                assertNotBorrowed(connection);
            } finally {
                send(connection, Command.SCRIPT, "KILL");
            }
            ServerProcess.waitUntil("the script has ended", () -> !isBusy(connection));
            assertCopied(connection);
        }
    }

    @Test
    void anOpenTransactionIsAnError() {
        try (Connection connection = logIn()) {
            send(connection, Command.MULTI);
            assertNotBorrowed(connection);
            send(connection, Command.DISCARD);
            assertCopied(connection);
        }
    }

    private void assertNotBorrowed(Connection connection) {
        assertThrows(JedisException.class, () -> locksOn(connection));
        assertEquals(0, warnings.count(BORROWED));
    }

    private void assertCopied(Connection connection) {
        try (RedisLocks locks = locksOn(connection)) {
            assertTrue(locks.get("k").tryAcquire().orElseThrow().release());
            assertEquals(0, warnings.count(BORROWED));
        }
    }

    private static boolean isBusy(Connection connection) {
        try {
            return !connection.ping();
        } catch (JedisBusyException busy) {
            return true;
        }
    }

    private static void send(Connection connection, Command command, String... arguments) {
        connection.sendCommand(command, arguments);
        connection.getOne();
    }

    private Connection logIn() {
        Connection connection = new Connection(address);
        send(connection, Command.AUTH, "shop", "secret");
        connection.select(3);
        return connection;
    }

    @SuppressWarnings("deprecation")
    private static RedisLocks locksOn(Connection connection) {
        return new RedisLocks(new JedisConnector(new UnifiedJedis(connection) {}));
    }
}
