package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.jedis.JedisAdapter;
import io.github.redislock.internal.runtime.LimitedThreads;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;

/**
 * Tests a process that cannot start another thread. It uses Jedis, whose requests also need
 * threads.
 */
@Timeout(120)
class ThreadLimitTest {
    private final TestServer server = new TestServer();
    private final Semaphore permits = new Semaphore(0);
    private final RedisLocks locks =
            Sessions.locksOn(
                    new ServerSession(
                            new Transport(
                                    JedisAdapter.of(server.control),
                                    LimitedThreads.scheduler(permits))));
    private final CompletableFuture<Void> database = new CompletableFuture<>();

    ThreadLimitTest() throws Exception {
        // This constructor exists to declare the exception of the field initializer.
    }

    @AfterEach
    void close() {
        database.complete(null);
        permits.release(100);
        locks.close();
        server.close();
    }

    @Test
    void stagesThatTakeAllThreadsStopNeitherRenewalsNorGrantsNorReleases() throws Exception {
        permits.release(16);
        // With this ttl the first renewal is due after 6 s, when idle threads have already ended.
        LockOptions options = LockOptions.DEFAULT.withTtl(Duration.ofSeconds(18));
        Set<String> threads = ConcurrentHashMap.newKeySet();
        Thread test = Thread.currentThread();
        List<CompletableFuture<Boolean>> orders = new ArrayList<>();
        for (int number = 0; number < 60 || permits.availablePermits() > 0; number++) {
            orders.add(
                    locks.get("k" + number, options)
                            .acquireAsync()
                            .thenApply(held -> {
                                if (!test.equals(Thread.currentThread())) {
                                    threads.add(Thread.currentThread().getName());
                                    database.join();
                                }
                                return held.releaseAsync().join();
                            }));
            // A round trip keeps this loop from running far ahead of the grants.
            server.control.ping();
        }
        waitUntil(
                "locks are renewed",
                () -> server.call("INFO commandstats").matches("(?is).*lock.renew.*"));
        database.complete(null);

        for (CompletableFuture<Boolean> order : orders) {
            assertTrue(order.get());
        }
        assertEquals(Set.of("redis-lock-io"), threads);
        assertEquals(0, server.control.dbSize());
    }

    @Test
    void aCallThatCannotBeSentNamesTheCauseAndTheNextOneWorks() throws Exception {
        RedisLock lock = locks.get("k");
        assertInstanceOf(
                OutOfMemoryError.class,
                assertThrows(LockException.class, lock::acquire).getCause());
        permits.release(16);
        assertTrue(lock.acquire().release());
    }
}
