package io.github.redislock.internal.protocol;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Comparator;

/** The name of a lock, and the bytes that the Redis client makes of it, with any prefix. */
public record Key(String name, byte[] encoded) {
    /** The order that all languages share. That of {@link String} differs, since it is UTF-16's. */
    public static final Comparator<String> BYTE_ORDER =
            Comparator.comparing(
                    name -> name.getBytes(StandardCharsets.UTF_8), Arrays::compareUnsigned);
}
