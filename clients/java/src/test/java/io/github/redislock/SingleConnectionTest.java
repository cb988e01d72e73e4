package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import redis.clients.jedis.Connection;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.UnifiedJedis;

import java.util.List;
import java.util.regex.Pattern;

/** A Jedis client that has one connection, and no mutex. */
@Timeout(120)
class SingleConnectionTest {
    @Test
    @SuppressWarnings("deprecation")
    void locksUseItsDatabaseButNotItsConnection() throws Exception {
        try (ServerProcess server = new ServerProcess()) {
            server.call("ACL SETUSER shop on >secret ~* &* +@all");
            var config = DefaultJedisClientConfig.builder().user("shop").password("secret").build();
            try (Connection connection =
                    new Connection(new HostAndPort(ServerProcess.HOST, server.port), config)) {
                connection.select(3);
                try (RedisLocks locks =
                        new RedisLocks(new JedisConnector(new UnifiedJedis(connection) {}))) {
                    locks.get("k").lock();
                    String clients = server.call("CLIENT LIST");
                    for (String command : List.of("client|info", "lock.acquire")) {
                        assertTrue(
                                Pattern.compile(
                                                "(?i)db=3 .*"
                                                        + Pattern.quote(
                                                                "cmd=" + command + " user=shop"))
                                        .matcher(clients)
                                        .find(),
                                clients);
                    }
                    locks.get("k").unlock();
                }
            }
        }
    }
}
