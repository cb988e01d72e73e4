package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.LockException;
import io.github.redislock.RedisLocks;
import io.github.redislock.Sessions;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.api.Test;

import java.io.UncheckedIOException;
import java.net.SocketTimeoutException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/**
 * Checks that a call which times out reports the last error before the timeout. This covers the
 * calls that the lease table does not.
 */
class LastFailureTest {
    @Test
    void anInspectionThatTimesOutNamesTheRefusalBefore() throws Exception {
        FakeScheduler scheduler = new FakeScheduler();
        ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
        RedisLocks locks = Sessions.locksOn(new ServerSession(new Transport(adapter, scheduler)));
        CompletableFuture<?> call =
                CompletableFuture.supplyAsync(() -> locks.inspect("k"), scheduler.threads::start);
        scheduler.runUntilIdle();
        adapter.requests.remove().attempt().fail(new RuntimeException("LOADING the dataset"));
        assertTrue(scheduler.passUntil(Protocol.CALL_TIMEOUT, call::isDone));

        Throwable failure = assertThrows(CompletionException.class, call::join).getCause();
        assertEquals(LockException.class, failure.getClass());
        assertEquals("the request timed out: LOADING the dataset", failure.getMessage());
    }

    @Test
    void aTimeoutOfTheRedisClientDoesNotHideTheRefusalBefore() throws Exception {
        FakeScheduler scheduler = new FakeScheduler();
        ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
        RedisLocks locks = Sessions.locksOn(new ServerSession(new Transport(adapter, scheduler)));
        CompletableFuture<?> call =
                CompletableFuture.supplyAsync(locks.get("k")::tryAcquire, scheduler.threads::start);
        RuntimeException refusal = new RuntimeException("LOADING the dataset");
        for (Throwable failure :
                List.of(refusal, new UncheckedIOException(new SocketTimeoutException()))) {
            assertTrue(scheduler.passUntil(Protocol.GRACE, () -> !adapter.requests.isEmpty()));
            adapter.requests.remove().attempt().fail(failure);
        }
        assertTrue(scheduler.passUntil(Protocol.CALL_TIMEOUT, call::isDone));

        assertSame(refusal, assertThrows(CompletionException.class, call::join).getCause());
    }
}
