package io.github.redislock;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Acquires the holds of a lock that belong to no thread. Waits are nanoseconds. */
record HandleSource(RedisLocks locks, String key, Terms terms) {
    Optional<LockHandle> acquireNow() {
        locks.backend.requireBlockingAllowed();
        return start(0).await().map(this::hold);
    }

    Optional<LockHandle> acquire(long wait) throws InterruptedException {
        locks.backend.requireBlockingAllowed();
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        return start(wait).awaitInterruptibly().map(this::hold);
    }

    /** Converts the result itself, because a dependent future would not pass a cancellation on. */
    <T> CompletableFuture<T> acquireAsync(long wait, Function<Optional<LockHandle>, T> convert) {
        locks.backend.requireBuiltInConnector("asynchronous acquisition");
        Acquisition acquisition = start(wait);
        CompletableFuture<T> future = new CompletableFuture<>();
        // The application's stages may block, so they must run neither on the timer nor on an event
        // loop.
        acquisition
                .result
                .thenApply(grant -> grant.map(this::hold))
                .whenCompleteAsync(
                        (handle, failure) -> {
                            if (failure != null) {
                                future.completeExceptionally(Futures.unwrap(failure));
                            } else if (!future.complete(convert.apply(handle))) {
                                handle.ifPresent(HandleSource::discard);
                            }
                        });
        future.whenComplete((value, failure) -> acquisition.abort(new CancellationException()));
        return future;
    }

    private static void discard(LockHandle unused) {
        unused.lease.grant.times().holdAtLeast(Duration.ZERO);
        unused.releaseAsync();
    }

    private Acquisition start(long wait) {
        return locks.acquire(key, ThreadHolds.newOwner(terms.options()), terms, wait);
    }

    private LockHandle hold(Grant grant) {
        return new LockHandle(locks.backend, grant);
    }
}
