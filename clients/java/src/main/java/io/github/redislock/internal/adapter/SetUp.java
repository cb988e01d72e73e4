package io.github.redislock.internal.adapter;

import java.util.function.Supplier;

/**
 * Prevents a leak when an exception occurs between opening a resource and handing it to its owner.
 */
public final class SetUp {
    private SetUp() {}

    /** Returns the result of {@code steps}. If they throw, this runs {@code close} and rethrows. */
    public static <T> T orClose(Runnable close, Supplier<T> steps) {
        try {
            return steps.get();
        } catch (RuntimeException | Error failure) { // NOPMD: it is thrown again
            // Catch Error as well: an unsupported version of a Redis client causes a LinkageError.
            try {
                close.run();
            } catch (RuntimeException unclosed) {
                failure.addSuppressed(unclosed);
            }
            throw failure;
        }
    }
}
