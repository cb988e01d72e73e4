package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Session;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** ShedLock's lease of 100 seconds, on a server that allows 9. */
class LimitedFixedLeaseTest {
    private static final long TARGET = TimeUnit.SECONDS.toNanos(100);

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void itIsRenewedUpToItsTargetAndNeverBeyond(boolean isQuorum) throws Exception {
        FakeScheduler scheduler = new FakeScheduler();
        ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
        Transport transport = new Transport(adapter, scheduler);
        Session session =
                isQuorum ? new QuorumSession(List.of(transport)) : new ServerSession(transport);
        Duration atMost = Duration.ofNanos(TARGET);
        Settings settings =
                Settings.of(atMost, atMost, 1).withFixedLease(atMost).following(Protocol.FOREVER);
        CompletableFuture<Lease> lease =
                new Acquirer(session)
                        .start("k", "o", settings, 0)
                        .result
                        .thenApply(
                                grant -> Lease.start(session, grant.orElseThrow(), 0, () -> true));

        while (scheduler.passUntil(
                TARGET - TimeUnit.MILLISECONDS.toNanos(200), () -> !adapter.requests.isEmpty())) {
            ScriptedAdapter.Sent sent = adapter.requests.remove();
            long ttl = Long.parseLong(sent.text().split(" ")[3]);
            assertTrue(
                    sent.time() + TimeUnit.MILLISECONDS.toNanos(ttl - 1) <= TARGET, sent::toString);
            long validity = ttl - 100;
            if (ttl > 9000) {
                sent.attempt()
                        .fail(
                                new RuntimeException(
                                        "ERR ttl is longer than lock.max-ttl allows: 9000 ms"));
            } else if (sent.text().contains("ACQUIRE")) {
                sent.attempt().complete(isQuorum ? List.of(7L, validity) : 7L, null);
            } else {
                sent.attempt().complete(isQuorum ? validity : 1L, null);
            }
        }
        assertTrue(lease.getNow(null).isHeld());
        assertFalse(scheduler.passUntil(TARGET, () -> !adapter.requests.isEmpty()));
        assertFalse(lease.getNow(null).isHeld());
    }
}
