package io.github.redislock.internal.protocol;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.OptionalLong;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/**
 * A command about one lock.
 *
 * @param arguments everything after the key: bytes, or objects that are sent as their text
 */
public record Request(Priority priority, String command, Key key, List<Object> arguments) {
    private static final Set<String> SENT_ONCE =
            Set.of("LOCK.GUARD", "LOCK.QACQUIRE", "LOCK.QRELEASE");
    private static final Set<String> STRUCTURED =
            Set.of("LOCK.GUARD", "LOCK.QACQUIRE", "LOCK.INFO");

    /** In bytes or characters. Even as UTF-8 this fits into a socket's buffer. */
    private static final int BRIEF = 2048;

    public enum Priority {
        RENEWAL,
        RELEASE,
        ACQUISITION
    }

    /** Asks for the lock without joining the queue. */
    public static Request acquire(Key key, String owner, Settings settings, String id) {
        List<Object> arguments = new ArrayList<>(List.of(owner, settings.ttlMillis(), "REQID", id));
        if (settings.limit() == Integer.MAX_VALUE) {
            arguments.add("SHARED");
        } else if (settings.limit() > 1) {
            arguments.addAll(List.of("LIMIT", settings.limit()));
        }
        if (settings.permits() > 1) {
            arguments.addAll(List.of("PERMITS", settings.permits()));
        }
        return new Request(Priority.ACQUISITION, "LOCK.ACQUIRE", key, arguments);
    }

    public static Request acquireOverQuorum(Key key, String owner, Settings settings) {
        Request request =
                new Request(
                        Priority.ACQUISITION,
                        "LOCK.QACQUIRE",
                        key,
                        List.of(owner, settings.ttlMillis()));
        return settings.limit() == 1 ? request : request.with(Priority.ACQUISITION, "SHARED");
    }

    public static Request renew(Key key, String owner, long token, long length) {
        return new Request(
                Priority.RENEWAL,
                "LOCK.RENEW",
                key,
                List.of(owner, Protocol.millis(length), "TOKEN", token));
    }

    public static Request release(Key key, Object owner, OptionalLong token) {
        List<Object> arguments =
                token.isPresent() ? List.of(owner, "TOKEN", token.getAsLong()) : List.of(owner);
        return new Request(Priority.RELEASE, "LOCK.RELEASE", key, arguments);
    }

    /** Goes before acquisitions, since they may be waiting for this holder. */
    public static Request guard(
            Key lock, long token, String command, List<Key> keys, List<Object> rest) {
        List<Object> arguments = new ArrayList<>(List.of(token, command));
        if (command.equalsIgnoreCase("MSET") || command.equalsIgnoreCase("MSETNX")) {
            if (keys.size() != rest.size()) {
                throw new IllegalArgumentException(
                        "%s needs one value for each key, not %d for %d"
                                .formatted(command, rest.size(), keys.size()));
            }
            for (int i = 0; i < keys.size(); i++) {
                arguments.add(keys.get(i).encoded());
                arguments.add(rest.get(i));
            }
        } else {
            keys.forEach(key -> arguments.add(key.encoded()));
            arguments.addAll(rest);
        }
        return new Request(Priority.RELEASE, "LOCK.GUARD", lock, arguments);
    }

    public static Request info(Key key) {
        return new Request(Priority.ACQUISITION, "LOCK.INFO", key, List.of());
    }

    /** Returns whether a Redis client may send the request again without the package knowing. */
    public boolean isRepeatable() {
        return !SENT_ONCE.contains(command);
    }

    /** Returns whether the request is repeatable, is written at once, and gets one line back. */
    public boolean isBrief() {
        return isRepeatable()
                && !STRUCTURED.contains(command)
                && arguments.get(0) instanceof String owner
                && key.encoded().length + owner.length() <= BRIEF;
    }

    /** Throws if the reply is of no use to the sender. */
    public void check(Object reply) {
        if (command.equals("LOCK.QINFO")) {
            LockState.requireQuorum(reply);
        } else if (reply != null && !(reply instanceof Long) && !STRUCTURED.contains(command)) {
            throw Errors.unexpectedReply();
        }
    }

    /**
     * Returns the nanoseconds that a renewal asks for. An application can send any arguments
     * through a connector, and a length that is not a number counts as endless.
     */
    public long renewalLength() {
        return arguments.size() > 1 && arguments.get(1) instanceof Number millis
                ? TimeUnit.MILLISECONDS.toNanos(millis.longValue())
                : Protocol.FOREVER;
    }

    public Request forCoordinator() {
        String name =
                switch (command) {
                    case "LOCK.RENEW" -> "LOCK.QRENEW";
                    case "LOCK.RELEASE" -> "LOCK.QRELEASE";
                    case "LOCK.INFO" -> "LOCK.QINFO";
                    default -> command;
                };
        return new Request(priority, name, key, arguments);
    }

    /** Keeps the server from taking a release for a copy of the holder's own. */
    public Request withNewId() {
        return with(priority, "REQID", Protocol.randomId());
    }

    /** Makes an acquire request wait on its connection for some nanoseconds. */
    public Request blocking(long wait) {
        boolean isEndless = wait > Protocol.FOREVER / 2;
        return with(priority, "BLOCK", isEndless ? 0 : Math.max(1, Protocol.millis(wait)));
    }

    /** Makes an acquire request join the queue, or keep its place. */
    public Request queueing(Duration keep, String channel) {
        return with(Priority.ACQUISITION, "QUEUE", keep.toMillis(), "NOTIFY", channel);
    }

    /** Makes an acquire request the last with its id: it gets the lock, or gives up its place. */
    public Request last() {
        return with(Priority.RELEASE, "QUEUE", 0);
    }

    /** Returns everything that follows the key on the wire. */
    public List<byte[]> encodeAfterKey() {
        List<byte[]> encoded = new ArrayList<>();
        for (Object argument : arguments) {
            encoded.add(
                    argument instanceof byte[] bytes
                            ? bytes
                            : argument.toString().getBytes(StandardCharsets.UTF_8));
        }
        return encoded;
    }

    private Request with(Priority newPriority, Object... more) {
        List<Object> all = new ArrayList<>(arguments);
        Collections.addAll(all, more);
        return new Request(newPriority, command, key, all);
    }
}
