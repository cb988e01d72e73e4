package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.Sessions;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Transport;

import org.json.JSONArray;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Tests an asynchronous grant when no thread is available to complete its future. */
class UndeliveredGrantTest {
    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void isReleasedAtACancellationOrAfterThirtySeconds(boolean cancels) throws Exception {
        FakeScheduler scheduler = new FakeScheduler();
        scheduler.isAtThreadLimit = true;
        ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
        adapter.rules =
                new JSONArray().put(Map.of("request", "LOCK.(ACQUIRE|RENEW) .*", "reply", 1));
        CompletableFuture<?> grant =
                Sessions.locksOn(new ServerSession(new Transport(adapter, scheduler)))
                        .get("k")
                        .acquireAsync();
        assertFalse(scheduler.passUntil(TimeUnit.SECONDS.toNanos(29), grant::isDone));
        if (cancels) {
            grant.cancel(false);
        }
        assertTrue(
                scheduler.passUntil(TimeUnit.SECONDS.toNanos(31), grant::isCompletedExceptionally));
        assertEquals("LOCK.RELEASE k o TOKEN 1", adapter.requests.remove().text());
    }
}
