package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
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
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;

/** Connectors and clients that applications have wrapped. */
@Timeout(120)
class CustomConnectorTest {
    @AutoClose private final TestServer server = new TestServer();

    CustomConnectorTest() throws Exception {}

    private interface Sender {
        CompletableFuture<Long> send(String command, String key, String owner, Object[] arguments);
    }

    private record Wrapper(RedisConnector inner, Sender sender) implements RedisConnector {
        /** Blocks until the reply is there, as the interface allows. */
        Wrapper(RedisConnector inner, UnaryOperator<Long> filter) {
            this(
                    inner,
                    (command, key, owner, arguments) -> {
                        Long reply = inner.send(command, key, owner, arguments).join();
                        return CompletableFuture.completedFuture(filter.apply(reply));
                    });
        }

        @Override
        public CompletableFuture<Long> send(
                String command, String key, String owner, Object... arguments) {
            return sender.send(command, key, owner, arguments);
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
    void aConnectorSeesTheCallersThreadLocalThroughWaitingAndRetries() throws Exception {
        ThreadLocal<String> tenant = new ThreadLocal<>();
        tenant.set("shop:");
        RedisConnector inner = new JedisConnector(server.control);
        AtomicInteger calls = new AtomicInteger();
        Sender flaky =
                (command, key, owner, arguments) ->
                        calls.incrementAndGet() % 2 == 1
                                ? CompletableFuture.failedFuture(new TimeoutException())
                                : inner.send(command, tenant.get() + key, owner, arguments);
        try (RedisLocks locks = new RedisLocks(new Wrapper(inner, flaky))) {
            RedisLock lock = locks.get("k");
            server.call("LOCK.ACQUIRE shop:k other 600000");
            assertFalse(lock.tryLock(2, TimeUnit.SECONDS));
            server.call("LOCK.RENEW shop:k other 500");
            lock.lock();
            assertTrue(server.control.pttl("shop:k") > 500);
            lock.unlock();
            assertEquals(0, server.control.dbSize());
        }
    }

    @Test
    void anInterruptedCallerGivesUpWhatItsConnectorGot() throws Exception {
        RedisConnector inner = new JedisConnector(server.control);
        Thread caller = Thread.currentThread();
        AtomicInteger calls = new AtomicInteger();
        Sender interrupting =
                (command, key, owner, arguments) -> {
                    Long reply = inner.send(command, key, owner, arguments).join();
                    if (calls.incrementAndGet() > 1) {
                        return CompletableFuture.completedFuture(reply);
                    }
                    caller.interrupt();
                    return new CompletableFuture<>();
                };
        try (RedisLocks locks = new RedisLocks(new Wrapper(inner, interrupting))) {
            RedisLock lock = locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofHours(1)));
            assertThrows(InterruptedException.class, lock::lockInterruptibly);
            ServerProcess.waitUntil("it is released", () -> !server.control.exists("k"));
        }
    }

    @Test
    void aReplyThatNeverComesDoesNotHoldTheCaller() {
        CompletableFuture<Long> end = new CompletableFuture<>();
        try (RedisLocks locks =
                new RedisLocks(
                        new Wrapper(
                                new JedisConnector(server.control),
                                (command, key, owner, arguments) -> end))) {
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
