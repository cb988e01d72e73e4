package io.github.redislock.table;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * One of the APIs through which a case of the lease table is run. No method blocks the test's
 * thread.
 */
interface Subject {
    /** Starts an acquisition. The future completes with the tokens as text, or with "busy". */
    CompletableFuture<String> acquire(long wait);

    void cancel();

    CompletableFuture<Boolean> release();

    CompletableFuture<?> extend(Duration ttl);

    /** Returns the answer of each method that this API has for asking whether the lock is held. */
    List<Boolean> askIfHeld();

    boolean isTold();

    /** Returns the message of the exception that reports the loss. */
    String describeLoss();

    default void close() {
        // The default does nothing. Only a subject that starts its own threads overrides this
        // method.
    }
}
