package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.time.Duration;
import java.util.List;
import java.util.OptionalLong;
import java.util.concurrent.TimeUnit;

/** Which requests get a coordinator's connections when there are too few. */
class CoordinatorPoolTest {
    private static final long TTL = TimeUnit.SECONDS.toNanos(30);

    private final FakeScheduler scheduler = new FakeScheduler();
    private final ScriptedAdapter adapter = new ScriptedAdapter(scheduler, false);
    private final QuorumSession quorum =
            new QuorumSession(List.of(new Transport(adapter, scheduler)));
    private final Key key = quorum.encode("k");
    private final Request acquire =
            Request.acquireOverQuorum(
                    key, "o", Settings.of(Duration.ofNanos(TTL), Duration.ZERO, 1));
    private final Request renew = Request.renew(key, "o", 7, TTL);

    @Test
    void acquisitionsLeaveRoomAndRenewalsGoFirst() throws Exception {
        send(acquire, 100);
        assertEquals(48, adapter.requests.size());
        send(Request.release(key, "o", OptionalLong.empty()), 17);
        assertEquals(64, adapter.requests.size());
        send(renew, 1);
        for (String next : List.of("LOCK.QRENEW", "LOCK.QRELEASE")) {
            answerOldest();
            assertEquals(next, adapter.requests.getLast().attempt().request.command());
        }
        answerOldest();
        assertEquals(63, adapter.requests.size());
    }

    @Test
    void waitingForAConnectionTimesOutOnlyWhileTheCoordinatorIsSilent() throws Exception {
        Attempt last = send(renew, 64 * 5);
        for (int second = 0; second < 3; second++) {
            pass(1000);
            for (int connection = 0; connection < 64; connection++) {
                answerOldest();
            }
        }
        assertFalse(last.reply.isDone());
        pass(2001);
        assertTrue(last.reply.isCompletedExceptionally());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aConnectionThatOwesAReplyIsNotUsedAgain(boolean isClientClosed) throws Exception {
        // The timeout falls between two of the ticks that close the idle connections.
        send(renew, 1);
        answerOldest();
        pass(100);
        send(renew, 1);
        pass(1950);
        adapter.isClosed = isClientClosed;
        pass(51);
        send(acquire, 1);

        assertEquals(2, adapter.requests.size());
        assertEquals(List.of(), adapter.sentTooEarly);
    }

    private Attempt send(Request request, int count) throws Exception {
        Attempt last = null;
        for (int sent = 0; sent < count; sent++) {
            last = quorum.send(request, Caller.NONE);
        }
        scheduler.runUntilIdle();
        return last;
    }

    private void answerOldest() throws Exception {
        adapter.requests.remove().attempt().complete(null, null);
        scheduler.runUntilIdle();
    }

    private void pass(long millis) throws Exception {
        scheduler.passUntil(
                scheduler.elapsed() + TimeUnit.MILLISECONDS.toNanos(millis), () -> false);
    }
}
