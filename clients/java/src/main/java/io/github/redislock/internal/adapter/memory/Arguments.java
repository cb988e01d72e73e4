package io.github.redislock.internal.adapter.memory;

import io.github.redislock.internal.adapter.memory.LockTable.Ask;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Replies;
import io.github.redislock.internal.protocol.Request;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * Parses the arguments that follow a request's key, and rejects those that a server with default
 * settings would reject.
 */
final class Arguments {
    private static final int MAX_OWNER_BYTES = 512;
    private static final long MAX_NUMBER = (1L << 53) - 1;
    private static final long MAX_LIMIT = (1L << 32) - 1;
    private static final long MAX_PERMITS = 1000;
    private static final long MAX_KEEP_MILLIS = 60_000;

    private final List<byte[]> bytes;
    private final List<String> words;

    Arguments(Request request) {
        bytes = request.encodeAfterKey();
        words = bytes.stream().map(Replies::text).toList();
    }

    Ask ask(String key) {
        Optional<Long> limit = option("LIMIT").map(word -> number("limit", word, 1, MAX_LIMIT));
        boolean isReader = words.lastIndexOf("SHARED") > 0;
        if (isReader && limit.isPresent()) {
            throw error("SHARED and LIMIT cannot be combined");
        }
        if (owner().equals("*")) {
            throw error("REQID needs an owner of yours, not '*'");
        }
        return new Ask(
                key,
                owner(),
                required("REQID"),
                isReader || limit.isPresent(),
                limit.orElse(isReader ? Long.MAX_VALUE : 1),
                permits(limit),
                ttl());
    }

    private long permits(Optional<Long> limit) {
        Optional<Long> permits =
                option("PERMITS").map(word -> number("permits", word, 1, MAX_PERMITS));
        if (permits.orElse(0L) > limit.orElse(0L)) {
            throw error("PERMITS needs a LIMIT that is at least as large");
        }
        return permits.orElse(1L);
    }

    String owner() {
        if (bytes.get(0).length == 0 || bytes.get(0).length > MAX_OWNER_BYTES) {
            throw error("owner must be 1 to " + MAX_OWNER_BYTES + " bytes long");
        }
        return words.get(0);
    }

    /** Returns the requested length of the lease, in nanoseconds. */
    long ttl() {
        return nanos(number("ttl", words.get(1), 1, MAX_NUMBER));
    }

    /**
     * Returns the time of the {@code QUEUE} option in nanoseconds, or nothing if the option is
     * absent.
     */
    Optional<Long> keep() {
        Optional<Long> millis = option("QUEUE").map(word -> number("keep", word, 0, MAX_NUMBER));
        if (millis.orElse(0L) > MAX_KEEP_MILLIS) {
            throw error("keep is longer than lock.max-keep allows: " + MAX_KEEP_MILLIS + " ms");
        }
        return millis.map(Arguments::nanos);
    }

    long token() {
        return number("token", required("TOKEN"), 1, MAX_NUMBER);
    }

    String required(String name) {
        return option(name)
                .orElseThrow(
                        () -> new UnsupportedOperationException("a MemoryServer needs " + name));
    }

    /**
     * Returns the value of an option. Index 0 is skipped, because it holds the owner, which may be
     * spelled like an option.
     */
    private Optional<String> option(String name) {
        int index = words.lastIndexOf(name);
        return index > 0 ? Optional.of(words.get(index + 1)) : Optional.empty();
    }

    private static long number(String name, String word, long min, long max) {
        long number = Long.parseLong(word);
        if (number < min || number > max) {
            throw error(name + " is not an integer or out of range");
        }
        return number;
    }

    private static long nanos(long millis) {
        return Protocol.nanos(Duration.ofMillis(millis));
    }

    private static RuntimeException error(String text) {
        return new IllegalStateException("ERR " + text);
    }
}
