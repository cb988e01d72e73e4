package io.github.redislock.internal.protocol;

import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Ids that cannot be guessed, made without I/O. Requests start on event loops, and {@link
 * java.util.UUID#randomUUID()} reads a file of the system each time.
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
        // Processes that were restored from one snapshot share the secret and the count. Restored
        // virtual machines also resume one monotonic clock, but not one time of day.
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
