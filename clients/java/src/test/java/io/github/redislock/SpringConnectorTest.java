package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.RedisStaticMasterReplicaConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.integration.support.locks.RenewableLockRegistry;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;

/** Runs with every version of the table. */
@Timeout(120)
class SpringConnectorTest {
    private final ServerProcess server = new ServerProcess();
    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();

    SpringConnectorTest() throws Exception {}

    @AfterEach
    void close() {
        context.close();
        server.close();
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void holdersAndWaitersSurviveStopAndStart(String client) throws Exception {
        RedisLock lock =
                start(factory(client, server.port, 0))
                        .get("k", LockOptions.DEFAULT.withTtl(Duration.ofSeconds(4)));
        lock.lock();
        Future<Boolean> waiter = ServerProcess.inThread(() -> lock.tryLock(1, TimeUnit.MINUTES));
        ServerProcess.waitUntil("it waits", () -> server.waiters("k") == 1);
        context.stop();
        String expiry = server.call("PEXPIRETIME k");
        ServerProcess.waitUntil(
                "the lease is renewed", () -> !server.call("PEXPIRETIME k").equals(expiry));
        context.start();
        lock.unlock();
        assertTrue(waiter.get());
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void shutdownLetsWorkUnlockAndLeavesNothingBehind(String client) throws Exception {
        RedisLocks locks = start(factory(client, server.port, 0));
        locks.get("held").lock();
        DisposableBean work = locks.get("held")::unlock;
        context.getDefaultListableBeanFactory().registerDisposableBean("work", work);
        server.call("LOCK.ACQUIRE busy other 600000");
        Future<Boolean> waiter =
                ServerProcess.inThread(() -> locks.get("busy").tryLock(1, TimeUnit.HOURS));
        ServerProcess.waitUntil("it waits", () -> server.waiters("busy") == 1);
        context.close();
        assertEquals(":0", server.call("EXISTS held"));
        assertEquals(0, server.waiters("busy"));
        assertInstanceOf(
                LockException.Closed.class,
                assertThrows(ExecutionException.class, waiter::get).getCause());
        assertThrows(LockException.Closed.class, locks.get("free")::lock);
        ServerProcess.waitUntil(
                "no connection is left", () -> server.info("connected_clients") == 1);
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void theApplicationStartsBeforeItsServerAndUsesItsDatabase(String client) throws Exception {
        int port = ServerProcess.freePort();
        RedisLock lock = start(factory(client, port, 3)).get("k");
        try (ServerProcess late = new ServerProcess(port)) {
            lock.lock();
            assertTrue(late.call("INFO keyspace").contains("db3:keys=1"));
            lock.unlock();
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void aQuorumStartsWhileACoordinatorIsDown(String client) throws Exception {
        try (ServerProcess coordinator = server.startCoordinator()) {
            RedisConnectionFactory down = factory(client, ServerProcess.freePort(), 0);
            RedisConnectionFactory up = factory(client, coordinator.port, 0);
            context.registerBean("down", RedisConnectionFactory.class, () -> down);
            context.registerBean("up", RedisConnectionFactory.class, () -> up);
            context.refresh();
            var connectors = List.of(new SpringConnector(down), new SpringConnector(up));
            try (RedisLocks quorum = RedisLocks.quorum(connectors)) {
                quorum.get("k").run(() -> assertEquals(":1", server.call("EXISTS k")));
            }
        }
    }

    /** Lettuce warns of each connection that its shutdown closes for the second time. */
    @Test
    void lettuceIsShutDownAfterItsConnectionHasClosed() {
        List<Object> closedTwice = new CopyOnWriteArrayList<>();
        class Client extends RedisClient {
            Client() {
                super(null, RedisURI.create(ServerProcess.HOST, server.port));
            }

            @Override
            public void shutdown(long quietPeriod, long timeout, TimeUnit unit) {
                for (Object each : closeableResources) {
                    if (each instanceof RedisChannelHandler<?, ?> handler && handler.isClosed()) {
                        closedTwice.add(each);
                    }
                }
                super.shutdown(quietPeriod, timeout, unit);
            }
        }
        var factory =
                new LettuceConnectionFactory(ServerProcess.HOST, server.port) {
                    @Override
                    protected AbstractRedisClient createClient() {
                        return new Client();
                    }
                };
        start(factory).get("k").run(() -> {});
        context.close();
        assertEquals(List.of(), closedTwice);
    }

    @Test
    void aStaticListOfServersWorks() throws Exception {
        var servers = new RedisStaticMasterReplicaConfiguration(ServerProcess.HOST, server.port);
        RedisLock lock = start(new LettuceConnectionFactory(servers)).get("k");
        lock.lock();
        assertEquals(":1", server.call("EXISTS k"));
        lock.unlock();
    }

    /** The interface has a type parameter only since Spring Integration 7. */
    @Test
    void theRegistryIsInjected() throws Exception {
        context.registerBean(
                SpringLockRegistry.class,
                () ->
                        new SpringLockRegistry(
                                context.getBean(RedisLocks.class), "orders", LockOptions.DEFAULT));
        context.registerBean(Orders.class);
        start(factory("lettuce", server.port, 0));
        Lock lock = context.getBean(Orders.class).registry().obtain(17);
        lock.lock();
        assertEquals(":1", server.call("EXISTS orders:17"));
        RenewableLockRegistry<?> renewable = context.getBean(RenewableLockRegistry.class);
        server.call("PEXPIRE orders:17 600000");
        renewable.renewLock(17);
        assertTrue(server.timeLeft("orders:17") <= 30_000);
        context.getBean(ExpirableLockRegistry.class).expireUnusedOlderThan(0);
        lock.unlock();
        assertThrows(IllegalStateException.class, () -> renewable.renewLock(17));
    }

    @SuppressWarnings("rawtypes")
    record Orders(LockRegistry registry) {}

    private RedisLocks start(RedisConnectionFactory factory) {
        context.registerBean(RedisConnectionFactory.class, () -> factory);
        context.registerBean(
                RedisLocks.class,
                () ->
                        new RedisLocks(
                                new SpringConnector(
                                        context.getBean(RedisConnectionFactory.class))));
        context.refresh();
        return context.getBean(RedisLocks.class);
    }

    private static RedisConnectionFactory factory(String client, int port, int database) {
        RedisStandaloneConfiguration config =
                new RedisStandaloneConfiguration(ServerProcess.HOST, port);
        config.setDatabase(database);
        return client.equals("jedis")
                ? new JedisConnectionFactory(config)
                : new LettuceConnectionFactory(config);
    }
}
