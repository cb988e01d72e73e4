package io.github.redislock.internal.protocol;

import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Generates unguessable ids without I/O, by hashing a secret with a counter. Requests can start on
 * an event loop, where {@link java.util.UUID#randomUUID()} would block on the system's random
 * device.
 */
final class RandomIds {
    private static final int ID_BYTES = 16;
    private static final byte[] SECRET = new byte[24];
    private static final AtomicLong COUNT = new AtomicLong();

    static {
        new SecureRandom().nextBytes(SECRET);
    }

    private RandomIds() {}

    /** Returns 32 hexadecimal digits. */
    static String next() {
        // Include both clocks. Processes that were restored from one snapshot share the secret and
        // the counter. Restored virtual machines share the monotonic clock too, but their wall
        // clocks differ.
        byte[] input =
                ByteBuffer.allocate(SECRET.length + 3 * Long.BYTES)
                        .put(SECRET)
                        .putLong(COUNT.incrementAndGet())
                        .putLong(System.nanoTime())
                        .putLong(System.currentTimeMillis())
                        .array();
        try {
            byte[] hash = MessageDigest.getInstance("SHA-256").digest(input);
            return HexFormat.of().formatHex(hash, 0, ID_BYTES);
        } catch (NoSuchAlgorithmException impossible) {
            throw new IllegalStateException("every Java platform has SHA-256", impossible);
        }
    }
}
