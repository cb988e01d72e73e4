package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.api.Test;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.TimeUnit;

/**
 * A process that stood still, as in a long garbage collection, reads the replies that have come.
 */
class PauseTest {
    private final FakeScheduler scheduler = new FakeScheduler();
    private final ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
    private final Acquisition attempt =
            new Acquirer(new ServerSession(new Transport(adapter, scheduler)))
                    .start(
                            "k",
                            "o",
                            Settings.of(Duration.ofSeconds(30), Duration.ofSeconds(10), 1),
                            0);

    @Test
    void aTryGetsTheLockWhoseReplyIsReadAfterItsTimers() throws Exception {
        pauseThenRunFor(100);
        adapter.requests.remove().attempt().complete(7L, null);
        assertEquals(7, attempt.result.getNow(Optional.empty()).orElseThrow().token());
    }

    @Test
    void aTryWithoutAReplyFailsSoonAfterwards() throws Exception {
        pauseThenRunFor(260);
        assertTrue(attempt.result.isCompletedExceptionally());
    }

    private void pauseThenRunFor(long millis) throws Exception {
        scheduler.jumpTo(TimeUnit.SECONDS.toNanos(5));
        scheduler.passUntil(
                scheduler.elapsed() + TimeUnit.MILLISECONDS.toNanos(millis), () -> false);
    }
}
