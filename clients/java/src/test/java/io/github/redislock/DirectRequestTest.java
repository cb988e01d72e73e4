package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.Caller;

import org.apache.commons.pool2.PooledObject;
import org.apache.commons.pool2.impl.DefaultPooledObject;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

import redis.clients.jedis.Connection;
import redis.clients.jedis.ConnectionFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.DefaultRedisCredentials;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.providers.PooledConnectionProvider;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;

/** With Jedis a caller sends its own request, and a thread of the package takes over if need be. */
@Timeout(120)
class DirectRequestTest {
    private static final String PAUSE = "CLIENT PAUSE 600000 WRITE";

    private final ServerProcess server = new ServerProcess();
    private final WatchedSockets sockets = new WatchedSockets(server.port);
    private volatile String password = "first";
    private RedisLocks locks;
    private RedisLock lock;
    private UnifiedJedis jedis;

    DirectRequestTest() throws Exception {
        server.call("ACL SETUSER app on >first ~* &* +@all");
    }

    @AfterEach
    void close() {
        Thread.interrupted();
        locks.close();
        jedis.close();
        server.close();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aSlowReplyCostsNeitherAConnectionNorASecondRequest(boolean hasTls, @TempDir Path folder)
            throws Exception {
        if (hasTls) {
            sockets.useTls(server, folder);
        }
        connect();
        sockets.beforeOthersRead = () -> server.call("CLIENT UNPAUSE");
        assertEquals(new Cost(1, 0), lockDirectly(() -> server.call(PAUSE)));
        lock.unlock();
        assertEquals(1, sockets.callersWrites.get(), "a slow server gets the ordinary path");
        assertWorks();
    }

    @Test
    void afterHalfAReplyTheRequestIsRepeated() throws Exception {
        connect();
        assertEquals(new Cost(2, 1), lockDirectly(sockets::stallAfterTwoBytes));
        lock.unlock();
        assertWorks();
    }

    @Test
    void anInterruptEndsTheCallWhileTheServerIsSilent() throws Exception {
        connect();
        Callable<?> silence =
                () -> {
                    server.call(PAUSE);
                    return sockets.interruptTheNextRead();
                };
        lockDirectly(silence, this::lockUntilInterrupted);
        server.call("CLIENT UNPAUSE");
        assertWorks();
    }

    @Test
    void anInterruptThatClosesTheSocketLeavesNoGrant() throws Exception {
        sockets.closeOnInterrupt();
        connect();
        lockDirectly(sockets::interruptTheNextRead, this::lockUntilInterrupted);
        assertWorks();
    }

    @Test
    void aClosedConnectionIsReplacedWithTheNewPassword() throws Exception {
        connect();
        Callable<?> rotate =
                () -> {
                    password = "second";
                    server.call("ACL SETUSER app resetpass >second");
                    return server.call("CLIENT KILL USER app");
                };
        assertEquals(1, lockDirectly(rotate).connections);
        lock.unlock();
        assertWorks();
    }

    @Test
    void callsThatMustNotWaitOrSendAreLeftToThePackage() throws Exception {
        connect();
        List<Callable<?>> calls =
                List.of(
                        () -> {
                            CompletableFuture<LockHandle> other = locks.get("other").acquireAsync();
                            return other.thenCompose(LockHandle::releaseAsync).get();
                        },
                        () -> locks.get("long".repeat(1000)).tryLock(),
                        () -> {
                            Thread.currentThread().interrupt();
                            return locks.get("interrupted").tryLock() && Thread.interrupted();
                        });
        for (Callable<?> call : calls) {
            lockDirectly(() -> null);
            lock.unlock();
            sockets.callersWrites.set(0);
            call.call();
            assertEquals(0, sockets.callersWrites.get());
        }
    }

    @ParameterizedTest
    @CsvSource({"2, 2", "3, 1", "20, 1"})
    void theCallerReleasesTwoKeysItselfAndOfMoreOnlyTheFirst(int count, int callersReleases)
            throws Exception {
        connect();
        List<String> keys = IntStream.range(0, count).mapToObj(number -> "k" + number).toList();
        RedisMultiLock several = locks.getMultiLock(keys);
        int most = 0;
        // A reply that a busy machine delays leaves the next requests to a worker.
        for (int round = 0; round < 50 || most < callersReleases && round < 2000; round++) {
            several.lock();
            sockets.callersWrites.set(0);
            several.unlock();
            most = Math.max(most, sockets.callersWrites.get());
        }
        assertEquals(callersReleases, most);
        assertEquals(":0", server.call("DBSIZE"));
    }

    @Test
    void whereTheStreamCannotBeFoundWorkersSendEverything() {
        var factory =
                new ConnectionFactory(sockets, DefaultJedisClientConfig.builder().build()) {
                    @Override
                    public PooledObject<Connection> makeObject() {
                        // It connects at its first command, and has no stream until then.
                        return new DefaultPooledObject<>(new Connection(sockets));
                    }
                };
        connect(factory);
        for (int round = 0; round < 50; round++) {
            lock.lock();
            lock.unlock();
        }
        assertEquals(50, sockets.acquires.get());
        assertEquals(0, sockets.callersWrites.get());
    }

    /** In this way the record of a holder's stack adds little to the time of a free lock. */
    @Test
    void theCallersOwnWorkRunsOnceItsRequestIsSent() {
        connect();
        List<String> seen = new ArrayList<>();
        for (int round = 0; sockets.callersWrites.get() == 0; round++) {
            Caller caller = locks.acquirer.session.newCaller();
            caller.runDuringDirectRequest(() -> seen.add("sent " + sockets.callersWrites.get()));
            Settings settings = RedisLock.settingsOf(LockOptions.DEFAULT);
            locks.acquirer.start("k" + round, "owner", settings, Protocol.FOREVER, caller).await();
        }
        assertEquals(List.of("sent 1"), seen);
    }

    private record Cost(int requests, int connections) {}

    private void connect() {
        var config =
                DefaultJedisClientConfig.builder()
                        .credentialsProvider(() -> new DefaultRedisCredentials("app", password))
                        .build();
        connect(new ConnectionFactory(sockets, config));
    }

    // Jedis 8 deprecates the constructor that it shares with Jedis 5.
    @SuppressWarnings("deprecation")
    private void connect(ConnectionFactory factory) {
        var provider = new PooledConnectionProvider(factory);
        jedis = new UnifiedJedis(provider, 1, Duration.ofSeconds(1));
        locks = new RedisLocks(new JedisConnector(jedis));
        lock = locks.get("k");
    }

    private Cost lockDirectly(Callable<?> event) throws Exception {
        return lockDirectly(event, () -> lock.tryLock(1, TimeUnit.MINUTES));
    }

    /** Repeats a call until this thread sends its request, just before which the event happens. */
    private Cost lockDirectly(Callable<?> event, Callable<Boolean> call) throws Exception {
        while (true) {
            int requests = sockets.acquires.get();
            int connections = sockets.opened.get();
            sockets.callersWrites.set(0);
            sockets.beforeCallersWrite = event;
            assertTrue(call.call());
            sockets.beforeCallersWrite = () -> null;
            if (sockets.callersWrites.get() > 0) {
                return new Cost(
                        sockets.acquires.get() - requests, sockets.opened.get() - connections);
            }
            lock.unlock();
        }
    }

    private boolean lockUntilInterrupted() {
        try {
            lock.lockInterruptibly();
            assertEquals(0, sockets.callersWrites.get(), "the interrupt was lost");
        } catch (InterruptedException expected) {
            assertFalse(lock.isHeldByCurrentThread());
        }
        return true;
    }

    /** The key is free long before a lease would end, and no reply has gone astray. */
    private void assertWorks() throws Exception {
        assertTrue(lock.tryLock(15, TimeUnit.SECONDS));
        assertTrue(server.call("LOCK.INFO k").contains(String.valueOf(lock.token())));
        lock.unlock();
        assertEquals(":0", server.call("EXISTS k"));
    }
}
