package io.github.redislock.internal.api;

import io.github.redislock.LockException;
import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.lease.Grant;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.Caller;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

/** Acquires the holds of a lock that belong to no thread. Waits are nanoseconds. */
public record HandleSource(Acquirer acquirer, String key, String ownerPrefix, Settings settings) {
    /** How long a grant waits for a thread before it is released. */
    private static final long THREAD_TIMEOUT = TimeUnit.SECONDS.toNanos(30);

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
                .whenComplete(
                        (handle, failure) -> {
                            if (failure == null) {
                                deliver(handle, convert.apply(handle), future);
                            } else {
                                report(
                                        acquirer.session.scheduler(),
                                        () -> future.completeExceptionally(Errors.unwrap(failure)));
                            }
                        });
        future.whenComplete((value, failure) -> acquisition.abort(new CancellationException()));
        return future;
    }

    /**
     * Completes a future, at the thread limit on a thread of the loss listeners. All threads for
     * stages may be waiting for that future then, as in {@code releaseAsync().join()}.
     */
    public static void report(Scheduler scheduler, Runnable completion) {
        if (!scheduler.tryRunStages(completion)) {
            scheduler.callBack(completion);
        }
    }

    private <T> void deliver(Optional<Lease> handle, T result, CompletableFuture<T> future) {
        Scheduler scheduler = acquirer.session.scheduler();
        if (handle.isEmpty()) {
            report(scheduler, () -> future.complete(result));
            return;
        }
        Lease lease = handle.get();
        // Set by the first of the delivery, the caller's cancellation and the timeout.
        AtomicBoolean isTaken = new AtomicBoolean();
        Runnable delivery =
                () -> {
                    if (!isTaken.getAndSet(true) && !future.complete(result)) {
                        discard(lease);
                    }
                };
        if (scheduler.tryRunStages(delivery)) {
            return;
        }
        scheduler.runStages(delivery);
        scheduler
                .within(future, THREAD_TIMEOUT)
                .thenRun(
                        () -> {
                            if (!isTaken.getAndSet(true)) {
                                discard(lease);
                                report(scheduler, () -> future.completeExceptionally(noThread()));
                            }
                        });
    }

    private LockException noThread() {
        return new LockException(
                "lock \"%s\" was released unused: the process cannot start a thread"
                        .formatted(Log.escape(key)),
                null);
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
