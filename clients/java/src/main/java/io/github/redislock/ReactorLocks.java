package io.github.redislock;

import io.github.redislock.internal.api.ElasticStart;
import io.github.redislock.internal.api.HandleSource;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.runtime.Scheduler;

import org.reactivestreams.Publisher;

import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.SignalType;
import reactor.core.scheduler.Schedulers;
import reactor.util.context.ContextView;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/**
 * Runs a {@link Mono} or a {@link Flux} under a lock, without blocking.
 *
 * <pre>{@code
 * Mono<Receipt> receipt = reactorLocks.mono("lock:order:17", held -> ship(17, held.token()));
 * }</pre>
 *
 * <p>Each subscription takes the lock as a {@link LockHandle}, so there is no re-entry. The lock is
 * released when the work completes, fails or is cancelled. If it is lost, the work is cancelled,
 * and the result is {@link LockException.Lost}. For work that writes, use {@link
 * #withFinishOnCancel()}.
 */
public final class ReactorLocks {
    private final RedisLocks locks;
    private final Duration wait;
    private final boolean finishesOnCancel;

    /** Creates an instance that waits for locks without a time limit. See {@link #withWait}. */
    public ReactorLocks(RedisLocks locks) {
        this(Objects.requireNonNull(locks, "locks"), Duration.ofNanos(Protocol.FOREVER), false);
    }

    private ReactorLocks(RedisLocks locks, Duration wait, boolean finishesOnCancel) {
        this.locks = locks;
        this.wait = wait;
        this.finishesOnCancel = finishesOnCancel;
    }

    /**
     * Returns a copy that waits at most this long for a lock, and then signals {@link
     * LockException.Busy}. With a wait of zero it does not wait for a lock that is taken.
     */
    public ReactorLocks withWait(Duration wait) {
        return new ReactorLocks(locks, Objects.requireNonNull(wait, "wait"), finishesOnCancel);
    }

    /**
     * Returns a copy that does not cancel running work when the subscriber cancels. The work runs
     * to its end, and the lock is released only then. Without this setting, a commit that was
     * already sent can take effect after the next holder has read the old data.
     *
     * <p>A cancellation still ends the wait for the lock, and a loss of the lock still cancels the
     * work. If the work fails after a cancellation, the failure is logged. The copy supports only
     * {@code mono}, because the work of a {@code flux} may never end.
     */
    public ReactorLocks withFinishOnCancel() {
        return new ReactorLocks(locks, wait, true);
    }

    /** As {@link #mono(RedisLock, Function)}, with the default options. */
    public <T> Mono<T> mono(String key, Function<LockHandle, ? extends Mono<T>> work) {
        return mono(locks.get(key), work);
    }

    /**
     * Runs the work under the lock, and emits its value after the release. If the lock was lost
     * before that, the result is {@link LockException.Lost} instead.
     */
    public <T> Mono<T> mono(RedisLock lock, Function<LockHandle, ? extends Mono<T>> work) {
        if (!finishesOnCancel) {
            return flux(lock, work).singleOrEmpty();
        }
        Objects.requireNonNull(lock, "lock");
        Objects.requireNonNull(work, "work");
        return Mono.deferContextual(context -> new Turn<T>(lock, wait, work).runToEnd(context));
    }

    /** As {@link #flux(RedisLock, Function)}, with the default options. */
    public <T> Flux<T> flux(String key, Function<LockHandle, ? extends Publisher<T>> work) {
        return flux(locks.get(key), work);
    }

    /**
     * Runs the work under the lock, and emits its values as they arrive. The flux completes after
     * the lock has been released.
     *
     * @throws IllegalStateException if this instance came from {@link #withFinishOnCancel()}
     */
    public <T> Flux<T> flux(RedisLock lock, Function<LockHandle, ? extends Publisher<T>> work) {
        Objects.requireNonNull(lock, "lock");
        Objects.requireNonNull(work, "work");
        if (finishesOnCancel) {
            throw new IllegalStateException(
                    "withFinishOnCancel is only for mono, since a Flux may have no end: collect its"
                            + " values into a Mono");
        }
        return Flux.defer(() -> new Turn<T>(lock, wait, work).run());
    }

    /**
     * The state of one subscription. It keeps the future of the grant so that it can always release
     * the lock: Reactor drops a value that arrives together with a cancellation.
     */
    private static final class Turn<T> {
        private final String key;
        private final Function<LockHandle, ? extends Publisher<T>> work;
        private final CompletableFuture<Optional<LockHandle>> grant;
        private final AtomicReference<Throwable> quietRefusal = new AtomicReference<>();

        /** Set by whichever comes first: the start of the work, or the cancellation. */
        private final AtomicBoolean isDecided = new AtomicBoolean();

        private final CompletableFuture<Void> subscribed = new CompletableFuture<>();

        Turn(RedisLock lock, Duration wait, Function<LockHandle, ? extends Publisher<T>> work) {
            key = lock.key;
            this.work = work;
            grant = lock.tryAcquireAsync(wait, quietRefusal::set);
        }

        Flux<T> run() {
            return resultOf(grant)
                    .flatMapMany(found ->
                            runAndRelease(
                                    found.orElseThrow(
                                            () -> new LockException.Busy(key, quietRefusal.get()))))
                    // Unlike doOnCancel, this runs after the work has been cancelled.
                    .doFinally(signal -> {
                        // Give up also if the work never started: a full scheduler signals
                        // an error after the lock was granted.
                        if (signal == SignalType.CANCEL || !isDecided.get()) {
                            giveUp(isDecided.getAndSet(true));
                        }
                    });
        }

        /**
         * Runs the work in a separate subscription, which the subscriber's cancellation does not
         * reach once the work has started.
         */
        Mono<T> runToEnd(ContextView context) {
            return Mono.create(sink -> {
                CompletableFuture<T> result =
                        run().singleOrEmpty()
                                .doOnSuccess(sink::success)
                                .doOnError(sink::error)
                                .contextWrite(context)
                                .toFuture();
                sink.onCancel(() -> cancelUnlessStarted(result));
            });
        }

        private void cancelUnlessStarted(CompletableFuture<T> result) {
            if (isDecided.getAndSet(true)) {
                result.exceptionally(failure -> {
                    Log.cancelledWorkFailed(key, failure);
                    return null;
                });
            } else {
                result.cancel(false);
                giveUp(false);
            }
        }

        /**
         * Adapts the future so that it signals on one of the package's threads, where the
         * subscriber may block. A completed future would otherwise signal on the current thread,
         * which may be an event loop or a thread that runs {@code onLost} tasks.
         */
        private static <V> Mono<V> resultOf(CompletableFuture<V> future) {
            Thread current = Thread.currentThread();
            Executor elsewhere =
                    signal -> {
                        if (current.equals(Thread.currentThread())) {
                            HandleSource.report(Scheduler.SYSTEM, signal);
                        } else {
                            signal.run();
                        }
                    };
            return Mono.fromFuture(future).publishOn(Schedulers.fromExecutor(elsewhere));
        }

        private Flux<T> runAndRelease(LockHandle held) {
            CompletableFuture<Boolean> loss = new CompletableFuture<>();
            held.onLost(() -> loss.complete(true));
            Mono<T> release =
                    Mono.defer(() -> resultOf(held.releaseAsync()))
                            .flatMap(wasHeld ->
                                    wasHeld ? Mono.empty() : Mono.error(held.lease.lost()))
                            // then() subscribes with unbounded demand, so the release's result
                            // arrives even if the subscriber has requested nothing.
                            .then(Mono.empty());
            ElasticStart elastic = new ElasticStart();
            return elastic.run(start(held))
                    // Ignore errors after a loss: the loss interrupts the work, whose error could
                    // otherwise arrive before LockException.Lost.
                    .onErrorResume(failure -> loss.isDone(), failure -> Mono.empty())
                    .takeUntilOther(Mono.fromFuture(loss))
                    .onErrorResume(
                            failure -> isDecided.get(),
                            failure ->
                                    release.doOnError(failure::addSuppressed)
                                            .onErrorResume(second -> Mono.empty())
                                            .then(Mono.error(failure)))
                    .concatWith(release)
                    .doFinally(signal -> {
                        if (signal == SignalType.CANCEL) {
                            elastic.interrupt();
                        }
                    });
        }

        private Publisher<T> start(LockHandle held) {
            Flux<T> whileHeld =
                    Flux.defer(() -> {
                        held.lease.requireHeld();
                        return work.apply(held);
                    });
            return subscriber -> {
                try {
                    (isDecided.getAndSet(true) ? Flux.<T>never() : whileHeld).subscribe(subscriber);
                } catch (RuntimeException | Error fatal) { // NOPMD: it is thrown again
                    // Reactor throws fatal errors, such as a missing class, instead of signalling
                    // them, so no operator would release the lock.
                    held.releaseAsync();
                    throw fatal;
                } finally {
                    subscribed.complete(null);
                }
            };
        }

        /**
         * Ends the wait, or releases the lock if it was granted. Work that blocks inside {@code
         * subscribe} cannot be stopped, so the release waits until that call has returned.
         */
        private void giveUp(boolean hasStarted) {
            grant.cancel(false);
            grant.thenAccept(found ->
                    found.ifPresent(held -> {
                        held.lease.warnIfReleaseFails();
                        if (hasStarted) {
                            subscribed.thenRun(held::releaseAsync);
                        } else {
                            HandleSource.discard(held.lease);
                        }
                    }));
        }
    }
}
