package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.lease.Extension;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Session;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** A minimum hold of 25 seconds, on a module that is 5 ms away and has a new limit. */
class RefusedExtensionTest {
    @ParameterizedTest
    @CsvSource({"5000, false", "26000, true"})
    void theLimitIsAskedForOnlyIfItCoversTheHold(long limit, boolean isExtended) throws Exception {
        FakeScheduler scheduler = new FakeScheduler();
        ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
        Session session = new ServerSession(new Transport(adapter, scheduler));
        Duration ttl = Duration.ofSeconds(30);
        Settings settings =
                Settings.of(ttl, ttl, 1)
                        .withMinimumHold(Duration.ofSeconds(25))
                        .following(Protocol.FOREVER);
        Acquisition acquisition = new Acquirer(session).start("k", "o", settings, 0);
        adapter.requests.remove().attempt().complete(7L, null);
        Lease lease = Lease.start(session, acquisition.result.join().orElseThrow(), 0, () -> true);

        CompletableFuture<Void> extension =
                lease.extend(new Extension(ttl.toNanos(), true, 0), Caller.NONE);
        List<Long> asked = new ArrayList<>();
        while (!extension.isDone() && asked.size() < 5) {
            ScriptedAdapter.Sent sent = adapter.requests.remove();
            long length = Long.parseLong(sent.text().split(" ")[3]);
            asked.add(length);
            scheduler.passUntil(sent.time() + TimeUnit.MILLISECONDS.toNanos(5), () -> false);
            if (length > limit) {
                String refusal = "ERR ttl is longer than lock.max-ttl allows: " + limit + " ms";
                sent.attempt().fail(new RuntimeException(refusal));
            } else {
                sent.attempt().complete(1L, null);
            }
        }
        assertEquals(isExtended ? List.of(30_000L, limit) : List.of(30_000L), asked);
        assertEquals(isExtended, !extension.isCompletedExceptionally());
        assertTrue(lease.isHeld());
    }
}
