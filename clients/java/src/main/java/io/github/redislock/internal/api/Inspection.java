package io.github.redislock.internal.api;

import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.LockState;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.transport.Retry;
import io.github.redislock.internal.transport.Session;

/** Reads who holds a lock, and ends a grant that was found. */
public final class Inspection {
    private Inspection() {}

    public static LockState inspect(Session session, String name) {
        session.requireBuiltInConnector("inspect");
        Key key = session.encode(name);
        Object reply = Retry.call(session, Request.info(key)).reply();
        return session.isQuorum()
                ? LockState.decodeQuorum(key, reply)
                : LockState.decode(key, reply);
    }

    public static boolean forceRelease(Session session, LockState.Holder holder) {
        session.requireBuiltInConnector("forceRelease");
        Request request = Request.release(holder.key(), holder.owner(), holder.token());
        long released = 0;
        while (released < holder.holds() && releaseOnce(session, request)) {
            released++;
        }
        return released > 0;
    }

    private static boolean releaseOnce(Session session, Request request) {
        return Protocol.wasHeld(
                Retry.call(session, session.isQuorum() ? request : request.withNewId()).reply());
    }
}
