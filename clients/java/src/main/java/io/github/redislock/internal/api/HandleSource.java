package io.github.redislock.internal.api;

import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.lease.Grant;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.Caller;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Acquires the holds of a lock that belong to no thread. Waits are nanoseconds. */
public record HandleSource(Acquirer acquirer, String key, String ownerPrefix, Settings settings) {
    public Optional<Lease> acquireNow() {
        acquirer.session.requireBlockingAllowed();
        return start(0).await().map(this::hold);
    }

    public Optional<Lease> acquire(long wait) throws InterruptedException {
        acquirer.session.requireBlockingAllowed();
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        return start(wait).awaitInterruptibly().map(this::hold);
    }

    /** Converts the result itself, because a dependent future would not pass a cancellation on. */
    public <T> CompletableFuture<T> acquireAsync(long wait, Function<Optional<Lease>, T> convert) {
        acquirer.session.requireBuiltInConnector("asynchronous acquisition");
        Acquisition acquisition =
                acquirer.start(key, ThreadHolds.newOwner(ownerPrefix), settings, wait, Caller.NONE);
        CompletableFuture<T> future = new CompletableFuture<>();
        // The application's stages may block, so they must run neither on the timer nor on an event
        // loop. With two cores, the common pool of Java 17 would start a thread for each.
        acquisition
                .result
                .thenApply(grant -> grant.map(this::hold))
                .whenCompleteAsync(
                        (handle, failure) -> {
                            if (failure != null) {
                                future.completeExceptionally(Errors.unwrap(failure));
                            } else if (!future.complete(convert.apply(handle))) {
                                handle.ifPresent(HandleSource::discard);
                            }
                        },
                        acquirer.session.scheduler());
        future.whenComplete((value, failure) -> acquisition.abort(new CancellationException()));
        return future;
    }

    /** Releases a lock that no work has used, whatever its minimum hold is. */
    public static void discard(Lease unused) {
        unused.grant.term().holdAtLeast(Duration.ZERO);
        unused.release(Caller.NONE);
    }

    private Acquisition start(long wait) {
        return acquirer.start(key, ThreadHolds.newOwner(ownerPrefix), settings, wait);
    }

    private Lease hold(Grant grant) {
        return Lease.start(acquirer.session, grant, settings.failoverTimeout(), () -> true);
    }
}
