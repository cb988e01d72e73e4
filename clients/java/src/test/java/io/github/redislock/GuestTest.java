package io.github.redislock;

import static io.github.redislock.ServerProcess.inThread;
import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.csc.CacheConfig;

import java.io.File;
import java.lang.ref.Reference;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Future;
import java.util.function.BiConsumer;

/**
 * Checks that the package leaks nothing into the process that hosts it, such as threads or class
 * loaders.
 */
@Timeout(120)
class GuestTest {
    /**
     * Imitates a web application that keeps its locks in a static field, and uses them on the
     * container's thread in each way that leaves per-thread state.
     */
    public static class WebApplication implements BiConsumer<Integer, Integer> {
        private static final List<RedisLocks> ALL = new ArrayList<>();

        @Override
        public void accept(Integer server, Integer coordinator) {
            MemoryServer memory = new MemoryServer();
            try (UnifiedJedis direct = connect(server);
                    UnifiedJedis coordinated = connect(coordinator)) {
                ALL.add(new RedisLocks(memory));
                ALL.add(new RedisLocks(new JedisConnector(direct)));
                ALL.add(RedisLocks.quorum(List.of(new JedisConnector(coordinated))));
                ALL.forEach(WebApplication::waitInVain);

                ALL.get(0).getMultiLock(List.of("a", "b")).lock();
                memory.heldKeys().forEach(memory::revoke);
                assertThrows(LockException.Lost.class, ALL.get(0).get("a")::lock);
                ALL.forEach(RedisLocks::close);
            }
        }

        private static void waitInVain(RedisLocks locks) {
            RedisLock lock = locks.get("k").withFailoverTimeout(Duration.ofMinutes(1));
            try {
                lock.run(() ->
                        assertEquals(Optional.empty(), lock.tryAcquire(Duration.ofMillis(300))));
            } catch (InterruptedException interrupted) {
                throw new AssertionError(interrupted);
            }
        }

        private static UnifiedJedis connect(int port) {
            ConnectionPoolConfig pool = new ConnectionPoolConfig();
            pool.setJmxEnabled(false);
            return redis.clients.jedis.RedisClient.builder()
                    .hostAndPort(ServerProcess.HOST, port)
                    .poolConfig(pool)
                    .build();
        }
    }

    @Test
    void closedLocksLeaveNeitherThreadsNorTheirClassLoader() throws Exception {
        Reference<ClassLoader> loader;
        try (ServerProcess server = new ServerProcess();
                ServerProcess coordinator = server.startCoordinator()) {
            loader = deploy(server.port, coordinator.port);
        }
        // A thread of the package that is still alive would prevent this collection, so this checks
        // the threads too.
        waitUntil(
                "the class loader is collected",
                () -> {
                    System.gc(); // NOPMD: the collection is what is tested
                    Thread.sleep(1000);
                    return loader.get() == null;
                });
    }

    @Test
    void aThreadKeepsItsHoldsThroughAGarbageCollection() {
        RedisLock lock = new RedisLocks(new MemoryServer()).get("k");
        lock.lock();
        System.gc(); // NOPMD: the collection is what is tested
        assertTrue(lock.isHeldByCurrentThread());
        lock.unlock();
    }

    @Test
    void closingConnectionsLeavesTheCacheOfJedisFull() throws Exception {
        try (ServerProcess server = new ServerProcess();
                redis.clients.jedis.RedisClient jedis =
                        redis.clients.jedis.RedisClient.builder()
                                .hostAndPort(ServerProcess.HOST, server.port)
                                .clientConfig(DefaultJedisClientConfig.builder().resp3().build())
                                .cacheConfig(CacheConfig.builder().build())
                                .build()) {
            jedis.set("price", "9");
            jedis.get("price");
            assertEquals(1, jedis.getCache().getSize());
            long connections = server.info("connected_clients");

            try (RedisLocks locks = new RedisLocks(new JedisConnector(jedis))) {
                server.call("LOCK.ACQUIRE k other 60000");
                Future<?> waiter = inThread(() -> locks.get("k").call(() -> null));
                waitUntil("it subscribes", () -> server.info("pubsub_clients") == 1);
                server.call("LOCK.RELEASE k other");
                waiter.get();
            }
            waitUntil("all are closed", () -> server.info("connected_clients") == connections);
            assertEquals(1, jedis.getCache().getSize());
        }
    }

    @SuppressWarnings("unchecked")
    private static Reference<ClassLoader> deploy(int server, int coordinator) throws Exception {
        List<URL> code = new ArrayList<>();
        for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) {
            code.add(Path.of(entry).toUri().toURL());
        }
        ClassLoader loader =
                new URLClassLoader(code.toArray(URL[]::new), ClassLoader.getPlatformClassLoader());
        Object application =
                loader.loadClass(WebApplication.class.getName()).getConstructor().newInstance();
        ((BiConsumer<Integer, Integer>) application).accept(server, coordinator);
        return new WeakReference<>(loader);
    }
}
