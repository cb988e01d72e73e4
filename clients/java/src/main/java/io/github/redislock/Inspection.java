package io.github.redislock;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;

/** Reads who holds a lock, and ends a grant that was found. */
final class Inspection {
    private Inspection() {}

    static LockInfo inspect(Backend backend, Key key) {
        Object reply = Retry.call(backend, Request.info(key)).reply();
        return backend.isQuorum() ? decodeQuorum(key, reply) : decode(key, reply);
    }

    static boolean forceRelease(Backend backend, LockHolder holder) {
        Request request = Request.release(holder.key, holder.rawOwner, holder.token());
        long released = 0;
        while (released < holder.holds && releaseOnce(backend, request)) {
            released++;
        }
        return released > 0;
    }

    /**
     * Fails a reply to {@code LOCK.QINFO} that says nothing, as other commands of a quorum fail.
     */
    static void requireQuorum(Object reply) {
        if (Replies.text(Replies.map(reply).get("state")).equals("unknown")) {
            throw new LockException("NOQUORUM too few nodes answered", null);
        }
    }

    static LockInfo decodeQuorum(Key key, Object reply) {
        Map<String, Object> info = Replies.map(reply);
        OptionalLong token = isShared(info) ? OptionalLong.empty() : token(info);
        List<LockHolder> holders = new ArrayList<>();
        for (Object element : Replies.list(info.get("owners"))) {
            if (element instanceof byte[] owner) {
                holders.add(new LockHolder(key, owner, 1, token, timeLeft(info)));
            }
        }
        return new LockInfo(isShared(info), timeLeft(info), 0, List.copyOf(holders));
    }

    private static boolean releaseOnce(Backend backend, Request request) {
        return Protocol.wasHeld(
                Retry.call(backend, backend.isQuorum() ? request : request.withNewId()).reply());
    }

    private static LockInfo decode(Key key, Object reply) {
        Map<String, Object> info = Replies.map(reply);
        Map<String, Object> counts = Replies.map(info.get("owners"));
        List<LockHolder> holders = new ArrayList<>();
        for (Object element : Replies.list(info.get("grants"))) {
            Map<String, Object> grant = Replies.map(element);
            byte[] owner = Replies.as(byte[].class, grant.get("owner"));
            long holds = Replies.as(Long.class, counts.getOrDefault(Replies.text(owner), 1L));
            holders.add(new LockHolder(key, owner, holds, token(grant), timeLeft(grant)));
        }
        return new LockInfo(
                isShared(info),
                timeLeft(info),
                Replies.as(Long.class, info.get("waiters")),
                List.copyOf(holders));
    }

    private static boolean isShared(Map<String, Object> fields) {
        return "shared".equals(Replies.decode(fields.get("mode")));
    }

    private static OptionalLong token(Map<String, Object> fields) {
        return fields.get("token") instanceof Long token
                ? OptionalLong.of(token)
                : OptionalLong.empty();
    }

    private static Optional<Duration> timeLeft(Map<String, Object> fields) {
        return fields.get("ttl") instanceof Long ttl && ttl >= 0
                ? Optional.of(Duration.ofMillis(ttl))
                : Optional.empty();
    }
}
