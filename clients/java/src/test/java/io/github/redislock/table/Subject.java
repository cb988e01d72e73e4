package io.github.redislock.table;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** One way to call the package. No method blocks the test's thread. */
interface Subject {
    /** Yields the tokens, or "busy". */
    CompletableFuture<String> acquire(long wait);

    void cancel();

    CompletableFuture<Boolean> release();

    CompletableFuture<?> extend(Duration ttl);

    /** Returns what each way to ask says. */
    List<Boolean> askIfHeld();

    boolean isTold();

    /** Returns the message of the exception that reports the loss. */
    String describeLoss();

    default void close() {
        // Only a subject with threads of its own has something to end.
    }
}
