package io.github.redislock;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** A command about one lock. Every request can safely be sent more than once. */
record Request(Priority priority, String command, Key key, String owner, List<Object> arguments) {
    enum Priority {
        RENEWAL,
        RELEASE,
        ACQUISITION
    }

    /** Asks for the lock without joining the queue. */
    static Request acquire(Key key, String owner, LockOptions options, String id) {
        List<Object> arguments = new ArrayList<>(List.of(options.ttl().toMillis(), "REQID", id));
        if (options.limit() == Integer.MAX_VALUE) {
            arguments.add("SHARED");
        } else if (options.limit() > 1) {
            arguments.addAll(List.of("LIMIT", options.limit()));
        }
        return new Request(Priority.ACQUISITION, "LOCK.ACQUIRE", key, owner, arguments);
    }

    static Request renew(Grant grant) {
        List<Object> arguments = List.of(grant.ttl().toMillis(), "TOKEN", grant.token());
        return new Request(Priority.RENEWAL, "LOCK.RENEW", grant.key(), grant.owner(), arguments);
    }

    static Request release(Grant grant) {
        List<Object> arguments = List.of("TOKEN", grant.token());
        return new Request(Priority.RELEASE, "LOCK.RELEASE", grant.key(), grant.owner(), arguments);
    }

    /** Makes an acquire request join the queue, or keep its place. */
    Request queueing(Duration keep, String channel) {
        return with(Priority.ACQUISITION, "QUEUE", keep.toMillis(), "NOTIFY", channel);
    }

    /** Makes an acquire request the last with its id: it gets the lock, or gives up its place. */
    Request last() {
        return with(Priority.RELEASE, "QUEUE", 0);
    }

    /** Returns everything that follows the key on the wire. */
    List<byte[]> encodeAfterKey() {
        List<byte[]> encoded = new ArrayList<>();
        encoded.add(owner.getBytes(StandardCharsets.UTF_8));
        arguments.forEach(
                argument -> encoded.add(argument.toString().getBytes(StandardCharsets.UTF_8)));
        return encoded;
    }

    private Request with(Priority newPriority, Object... more) {
        List<Object> all = new ArrayList<>(arguments);
        Collections.addAll(all, more);
        return new Request(newPriority, command, key, owner, all);
    }
}
