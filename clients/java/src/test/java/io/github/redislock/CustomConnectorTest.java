package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.driver.Application;
import io.github.redislock.driver.Settings;

import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.ProxyFactory;

import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.UnifiedJedis;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;

/** Connectors and clients that applications have wrapped. */
@Timeout(120)
class CustomConnectorTest {
    @AutoClose private final TestServer server = new TestServer();

    CustomConnectorTest() throws Exception {}

    /** Blocks until the reply is there, as the interface allows. */
    private record Wrapper(RedisConnector inner, UnaryOperator<Long> filter)
            implements RedisConnector {
        @Override
        public CompletableFuture<Long> send(
                String command, String key, String owner, Object... arguments) {
            return CompletableFuture.completedFuture(
                    filter.apply(inner.send(command, key, owner, arguments).join()));
        }

        @Override
        public boolean isUnanswered(Throwable failure) {
            return inner.isUnanswered(failure);
        }

        @Override
        public void subscribe(String channel, Runnable onSubscribed, Consumer<String> onMessage) {
            inner.subscribe(channel, onSubscribed, onMessage);
        }

        @Override
        public void close() {
            inner.close();
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void aWrappedConnectorIsNotified(String client) throws Exception {
        try (Application application = Application.open(client, Settings.standalone(server.port))) {
            handOver(new Wrapper(application.connector(), reply -> reply));
        }
    }

    @Test
    void aProxyOfJedisIsNotified() throws Exception {
        ProxyFactory proxies = new ProxyFactory(server.control);
        proxies.setProxyTargetClass(true);
        handOver(new JedisConnector((UnifiedJedis) proxies.getProxy()));
    }

    @Test
    void aConnectorThatHangsDoesNotHoldTheCaller() {
        CompletableFuture<Long> end = new CompletableFuture<>();
        try (RedisLocks locks =
                new RedisLocks(
                        new Wrapper(new JedisConnector(server.control), reply -> end.join()))) {
            assertInstanceOf(
                    TimeoutException.class,
                    assertThrows(LockException.class, locks.get("k")::tryLock).getCause());
            end.complete(null);
        }
    }

    @Test
    void aPrefixFromTheCallersThreadServesEveryRequest() throws Exception {
        ThreadLocal<String> tenant = new ThreadLocal<>();
        tenant.set("shop:");
        var config =
                DefaultJedisClientConfig.builder()
                        .commandKeyArgumentPreProcessor(key -> tenant.get() + key)
                        .build();
        try (var jedis =
                        RedisClient.builder()
                                .hostAndPort(ServerProcess.HOST, server.port)
                                .clientConfig(config)
                                .build();
                RedisLocks locks = new RedisLocks(new JedisConnector(jedis))) {
            RedisLock lock = locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofSeconds(3)));
            lock.lock();
            long expiry = server.control.pexpireTime("shop:k");
            ServerProcess.waitUntil(
                    "it is renewed", () -> server.control.pexpireTime("shop:k") > expiry);
            lock.unlock();
        }
    }

    @Test
    void aNegativeReplyIsNoToken() {
        try (RedisLocks locks =
                new RedisLocks(new Wrapper(new JedisConnector(server.control), reply -> -1L))) {
            assertThrows(LockException.class, locks.get("k")::lock);
        }
    }

    private void handOver(RedisConnector connector) throws Exception {
        server.call("CONFIG SET lock.max-keep 600000");
        try (RedisLocks locks = new RedisLocks(connector)) {
            RedisLock lock = locks.get("k", LockOptions.DEFAULT.withKeep(Duration.ofMinutes(10)));
            lock.lock();
            Future<Boolean> waiter = ServerProcess.inThread(() -> lock.tryLock(1, TimeUnit.HOURS));
            ServerProcess.waitUntil(
                    "it subscribes", () -> !server.call("PUBSUB CHANNELS").equals("*0"));
            lock.unlock();
            assertTrue(waiter.get());
        }
        ServerProcess.waitUntil(
                "it unsubscribes", () -> server.call("PUBSUB CHANNELS").equals("*0"));
    }
}
