package io.github.redislock.internal.acquire;

import io.github.redislock.LockException;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Session;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/** Starts the acquisitions of one session, and ends them when it closes. */
public final class Acquirer {
    public final Session session;

    /** Null unless the session is a quorum's. */
    private final LocalQueues queues;

    private final Set<Acquisition> unsettled = ConcurrentHashMap.newKeySet();

    public Acquirer(Session session) {
        this.session = session;
        queues = session instanceof QuorumSession quorum ? new LocalQueues(quorum) : null;
    }

    /** Starts an acquisition that waits for some nanoseconds. The current thread is to await it. */
    public Acquisition start(String name, String owner, Settings settings, long wait) {
        return start(name, owner, settings, wait, session.newCaller());
    }

    /** With {@link Caller#NONE}, this never blocks. */
    public Acquisition start(
            String name, String owner, Settings settings, long wait, Caller caller) {
        Key key = session.encode(name);
        Acquisition acquisition =
                session instanceof ServerSession server
                        ? new ServerAcquisition(server, key, owner, settings, wait, caller)
                        : new QuorumAcquisition(queues, key, owner, settings, wait);
        session.keepConnectedUntil(acquisition.settled);
        unsettled.add(acquisition);
        acquisition.settled.thenRun(() -> unsettled.remove(acquisition));
        acquisition.start();
        return acquisition;
    }

    /** Fails all waiters, and blocks until their places are given up or the grace is over. */
    public void close() {
        Scheduler scheduler = session.scheduler();
        long deadline = scheduler.now() + (session.isEventLoop() ? 0 : Protocol.GRACE);
        List<CompletableFuture<Void>> cleanUps = new ArrayList<>(List.of(session.stopWaiting()));
        for (Acquisition acquisition : unsettled) {
            acquisition.abort(new LockException.Closed(null));
            cleanUps.add(acquisition.settled);
        }
        Scheduler.await(
                CompletableFuture.allOf(cleanUps.toArray(CompletableFuture<?>[]::new)),
                deadline - scheduler.now());
        Scheduler.await(session.disconnect(), deadline - scheduler.now());
    }
}
