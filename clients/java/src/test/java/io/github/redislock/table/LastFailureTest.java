package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.LockException;
import io.github.redislock.RedisLocks;
import io.github.redislock.Sessions;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.api.Test;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/** Calls that the lease table lacks carry the last failure too when they end in silence. */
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
}
