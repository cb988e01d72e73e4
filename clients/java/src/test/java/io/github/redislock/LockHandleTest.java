package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;

/** What the conformance scenarios cannot ask of the handles and callbacks of Java. */
@Timeout(120)
class LockHandleTest {
    private final ServerProcess server = new ServerProcess();
    private final RedisLocks locks = new RedisLocks(Connections.open("jedis", server.port));
    private final RedisLock lock = locks.get("k");

    LockHandleTest() throws Exception {}

    @AfterEach
    void close() {
        locks.close();
        server.close();
    }

    @Test
    void aCancelledFutureLeavesTheQueueAndTheNextIsServed() throws Exception {
        LockHandle first = lock.acquire();
        CompletableFuture<LockHandle> cancelled = lock.acquireAsync();
        CompletableFuture<LockHandle> next = lock.acquireAsync();
        ServerProcess.waitUntil("both wait", () -> server.waiters("k") == 2);
        assertTrue(lock.tryAcquireAsync(Duration.ZERO).get().isEmpty());
        cancelled.cancel(false);
        ServerProcess.waitUntil("one has left", () -> server.waiters("k") == 1);
        assertTrue(first.releaseAsync().get());
        next.get().close();
        assertEquals(":0", server.call("EXISTS k"));
    }

    @Test
    void aCancellationThatRacesWithTheGrantLeavesNoLock() throws Exception {
        for (int round = 0; round < 100; round++) {
            LockHandle held = lock.acquire();
            CompletableFuture<LockHandle> racing = lock.acquireAsync();
            held.close();
            if (!racing.cancel(false)) {
                racing.get().close();
            }
        }
        ServerProcess.waitUntil("it is free", () -> server.call("EXISTS k").equals(":0"));
    }

    @Test
    void closingReportsALossButNotAnEarlierClose() throws Exception {
        LockHandle closed = lock.acquire();
        closed.close();
        LockHandle lost = lock.acquire();
        closed.close();
        assertEquals(":1", server.call("DEL k"));
        assertThrows(LockException.Lost.class, lost::close);
    }

    @Test
    void theFailureOfTheWorkGoesBeforeTheLoss() {
        TimeoutException thrown =
                assertThrows(
                        TimeoutException.class,
                        () ->
                                lock.run(
                                        () -> {
                                            server.call("DEL k");
                                            throw new TimeoutException();
                                        }));
        assertInstanceOf(LockException.Lost.class, thrown.getSuppressed()[0]);
        assertEquals(0, lock.getHoldCount());
    }

    @Test
    void workThatHasSeenItsLossStillFails() {
        assertThrows(
                LockException.Lost.class,
                () ->
                        lock.run(
                                () -> {
                                    server.call("DEL k");
                                    assertThrows(
                                            LockException.Lost.class,
                                            () -> lock.guard("INCR", List.of("n")));
                                    assertFalse(lock.isHeldByCurrentThread());
                                }));
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void guardedRepliesHaveOneShape(String client) throws Exception {
        try (RedisLocks other = new RedisLocks(Connections.open(client, server.port));
                LockHandle held = other.get("k").acquire()) {
            assertEquals("OK", held.guard("SET", List.of("a"), "锁"));
            assertEquals(Arrays.asList("锁", null), held.guard("MGET", List.of("a", "b")));
            assertEquals(List.of(), held.guard("HGETALL", List.of("h")));
            assertEquals(1L, held.guard("HSET", List.of("h"), new byte[] {'f'}, ""));
            assertEquals(List.of("f", ""), held.guard("HGETALL", List.of("h")));
            assertEquals(List.of("0", List.of("f", "")), held.guard("HSCAN", List.of("h"), 0));
            assertThrows(
                    IllegalArgumentException.class,
                    () -> held.guard("SET", List.of("a"), List.of(1)));
            RuntimeException unknown =
                    assertThrows(RuntimeException.class, () -> held.guard("NOSUCH", List.of()));
            assertEquals("ERR unknown command 'NOSUCH'", unknown.getMessage());
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"MSET", "msetnx"})
    void guardedKeysArePairedWithTheirValues(String command) throws Exception {
        List<String> keys = List.of("a", "b");
        try (LockHandle held = lock.acquire()) {
            held.guard(command, keys, "x", "y");
            assertThrows(IllegalArgumentException.class, () -> held.guard(command, keys));
            assertEquals(List.of("x", "y"), held.guard("MGET", keys));
        }
    }

    @Test
    void anOwnerThatIsNotTextCanBeEvicted() throws Exception {
        server.call("SET k \"\\xff\\xfe\"");
        assertTrue(locks.forceRelease(locks.inspect("k").holders().get(0)));
        assertEquals(":0", server.call("EXISTS k"));
    }
}
