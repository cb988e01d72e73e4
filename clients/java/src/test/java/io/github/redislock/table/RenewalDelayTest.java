package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.redislock.Warnings;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Session;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * Tests when queued renewals cause the warning that renewals are falling behind. The threshold is a
 * wait of one second, which is a sixth of the lease.
 */
class RenewalDelayTest {
    private static final long TTL = TimeUnit.SECONDS.toNanos(6);

    private final FakeScheduler scheduler = new FakeScheduler();
    private final ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);

    /**
     * Each case lists pauses in milliseconds. After each pause, the scripted server answers all
     * requests that are in flight.
     */
    @ParameterizedTest
    @CsvSource({
        "false, 400 400 400 400 400 400, 1",
        "true,  400 400 400 400 400 400, 1",
        "false, 100 100 100 100 100 100, 0",
        "true,  100 100 100 100 100 100, 0",
        "false, 10 1400 10 10 10 10, 0",
        "true,  10 1400 10 10 10 10, 0",
        "false, 10 4100 10 10 10 10, 0",
        "true,  10 4100 10 10 10 10, 0",
    })
    void aSlowLinkIsLoggedOnceAndAnOutageNever(boolean isQuorum, String pauses, int expected)
            throws Exception {
        Transport transport = new Transport(adapter, scheduler);
        Session session =
                isQuorum ? new QuorumSession(List.of(transport)) : new ServerSession(transport);
        int inFlight = isQuorum ? 64 : 256;
        try (Warnings warnings = new Warnings()) {
            for (int sent = 0; sent < 6 * inFlight; sent++) {
                session.send(Request.renew(session.encode("k"), "o", 7, TTL), Caller.NONE);
            }
            for (String millis : pauses.split(" ")) {
                long pause = TimeUnit.MILLISECONDS.toNanos(Long.parseLong(millis));
                scheduler.passUntil(scheduler.elapsed() + pause, () -> false);
                List<ScriptedAdapter.Sent> batch = List.copyOf(adapter.requests);
                adapter.requests.clear();
                batch.forEach(sent -> sent.attempt().complete(1L, null));
                scheduler.runUntilIdle();
            }
            // Warnings are logged asynchronously. Log a marker and wait for it, so that the count
            // includes the earlier warnings.
            Log.warn("the case has ended", pauses);
            warnings.await("the case has ended");
            assertEquals(expected, warnings.count("renewals are falling behind"));
        }
    }
}
