package io.github.redislock.internal.transport;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import org.junit.jupiter.api.Test;

import java.util.ArrayList;
import java.util.List;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/** Which callers send their own request, and which leave it to a worker's pipeline. */
class LaneTest {
    private final List<Runnable> workers = new ArrayList<>();
    private final Lane lane = laneOf(Adapter.Style.BLOCKING_PIPELINE);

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

    @Test
    void aCallerSendsItsOwnRequestBesideAShortPipelineOnly() {
        queue(lane, 4);
        workers.removeFirst().run();
        assertTrue(lane.reserveIfQuiet(release()));
        assertFalse(lane.reserveIfQuiet(release()));
    }

    @Test
    void requestsThatFitIntoOnePipelineWakeOneWorker() {
        queue(lane, 10);
        assertEquals(1, workers.size());
        workers.removeFirst().run();
        queue(lane, 1);
        assertEquals(1, workers.size(), "a later request needs a worker again");
    }

    @Test
    void withoutPipelinesEachRequestWakesAWorker() {
        queue(laneOf(Adapter.Style.BLOCKING_CALL), 3);
        assertEquals(3, workers.size());
    }

    private Lane laneOf(Adapter.Style style) {
        return new Lane(new SilentServer(style), false, new HeldWorkers());
    }

    private static void queue(Lane lane, int requests) {
        for (int count = 0; count < requests; count++) {
            lane.add(release());
            lane.flush();
        }
    }

    private static Attempt release() {
        Key key = new Key("k", new byte[] {'k'});
        return new Attempt(Request.release(key, "owner", OptionalLong.empty()), Scheduler.SYSTEM);
    }

    /** A server that never replies. */
    private record SilentServer(Adapter.Style style) implements Adapter.Server {
        @Override
        public void send(List<Attempt> attempts) {
            // The attempts stay in flight.
        }
    }

    /** Starts a worker only when the test does, and runs no timer. */
    private final class HeldWorkers implements Scheduler {
        @Override
        public long now() {
            return 0;
        }

        @Override
        public void execute(Runnable task) {
            workers.add(task);
        }

        @Override
        public Future<?> after(long delay, Runnable task) {
            return new CompletableFuture<>();
        }
    }
}
