package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.Transport;

import org.json.JSONArray;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Tests the limits on the releases that are repeated after a coordinator has failed. */
class RepeatedReleasesTest {
    private final FakeScheduler scheduler = new FakeScheduler();
    private final ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
    private final QuorumSession quorum =
            new QuorumSession(List.of(new Transport(adapter, scheduler)));
    private final Acquirer acquirer = new Acquirer(quorum);

    @Test
    void aRoundHasTheNewestAttemptsAndFewRequestsInFlight() throws Exception {
        abandon("old", 10);
        for (int batch = 0; batch < 32; batch++) {
            abandon("new" + batch + ":", 32);
        }
        awaitRound();
        Set<String> released = new HashSet<>();
        while (!adapter.requests.isEmpty()) {
            assertTrue(adapter.requests.size() <= 8);
            ScriptedAdapter.Sent sent = adapter.requests.remove();
            assertTrue(sent.text().startsWith("LOCK.QRELEASE new"), sent::text);
            assertTrue(released.add(sent.text()), sent::text);
            sent.attempt().complete(-1L, null);
            scheduler.runUntilIdle();
        }
        assertEquals(1024, released.size());
        pass(2000);
        assertEquals(0, adapter.requests.size(), "a long list has a longer pause");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void closingEndsThem(boolean closesClient) throws Exception {
        abandon("k", 20);
        awaitRound();
        if (closesClient) {
            adapter.isClosed = true;
        } else {
            quorum.stopWaiting();
        }
        adapter.requests.clear();
        pass(10_000);
        assertEquals(List.of(), List.copyOf(adapter.requests));
    }

    /** Starts acquisitions without a wait, and lets them time out unanswered. */
    private void abandon(String prefix, int count) throws Exception {
        adapter.rules =
                new JSONArray()
                        .put(Map.of("request", "LOCK.QACQUIRE .*"))
                        .put(Map.of("request", "LOCK.QRELEASE .*", "reply", -1));
        for (int number = 0; number < count; number++) {
            acquirer.start(
                    prefix + number, "o", Settings.of(Duration.ofSeconds(30), Duration.ZERO, 1), 0);
        }
        pass(2001);
    }

    private void awaitRound() throws Exception {
        pass(2000);
        adapter.rules = new JSONArray();
        assertTrue(
                scheduler.passUntil(
                        scheduler.elapsed() + TimeUnit.SECONDS.toNanos(3),
                        () -> !adapter.requests.isEmpty()));
        scheduler.runUntilIdle();
    }

    private void pass(long millis) throws Exception {
        scheduler.passUntil(
                scheduler.elapsed() + TimeUnit.MILLISECONDS.toNanos(millis), () -> false);
    }
}
