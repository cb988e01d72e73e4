package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.Session;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** Over a quorum, a try must not take its own earlier attempt for another holder. */
class AbandonedAttemptTest {
    private final FakeScheduler scheduler = new FakeScheduler();
    private final ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void nilIsBusyOnlyAfterThatAttemptWasReleasedAgain(boolean wasOwn) throws Exception {
        Session quorum = new QuorumSession(List.of(new Transport(adapter, scheduler)));
        Settings settings =
                Settings.of(Duration.ofSeconds(30), Duration.ZERO, 1)
                        .withFailoverTimeout(Duration.ofSeconds(10));
        Acquisition attempt = new Acquirer(quorum).start("k", "o", settings, 0);
        next("LOCK.QACQUIRE k o:id1 30000");
        next("LOCK.QRELEASE k o:id1").complete(0L, null);
        next("LOCK.QACQUIRE k o:id2 30000").complete(null, null);
        next("LOCK.QRELEASE k o:id1").complete(wasOwn ? 1L : 0L, null);
        next("LOCK.QACQUIRE k o:id3 30000").complete(wasOwn ? List.of(7L, 29_000L) : null, null);
        assertEquals(wasOwn, attempt.result.getNow(null).isPresent());
    }

    private Attempt next(String expected) throws Exception {
        assertTrue(
                scheduler.passUntil(TimeUnit.SECONDS.toNanos(3), () -> !adapter.requests.isEmpty()),
                expected);
        ScriptedAdapter.Sent sent = adapter.requests.remove();
        assertEquals(expected, sent.text());
        return sent.attempt();
    }
}
