package io.github.redislock.internal.transport;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import org.junit.jupiter.api.Test;

import java.util.List;
import java.util.OptionalLong;

/** Which callers send their own request, and which leave it to a worker's pipeline. */
class LaneTest {
    private final Lane lane = new Lane(new UnusedServer(), false, Scheduler.SYSTEM);

    @Test
    void threeCallersSendTheirOwnRequestsButNotAFourth() {
        assertTrue(lane.reserveIfQuiet(release()));
        assertTrue(lane.reserveIfQuiet(release()));
        assertTrue(lane.reserveIfQuiet(release()));
        assertFalse(lane.reserveIfQuiet(release()));
    }

    @Test
    void noCallerPassesAQueuedRequest() {
        lane.add(release());
        assertFalse(lane.reserveIfQuiet(release()));
    }

    private static Attempt release() {
        Key key = new Key("k", new byte[] {'k'});
        return new Attempt(Request.release(key, "owner", OptionalLong.empty()), Scheduler.SYSTEM);
    }

    private static final class UnusedServer implements Adapter.Server {
        @Override
        public Adapter.Style style() {
            return Adapter.Style.BLOCKING_PIPELINE;
        }

        @Override
        public void send(List<Attempt> attempts) {
            throw new AssertionError("a reservation sends nothing");
        }
    }
}
