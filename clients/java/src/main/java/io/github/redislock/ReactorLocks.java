package io.github.redislock;

import io.github.redislock.internal.api.HandleSource;
import io.github.redislock.internal.protocol.Protocol;

import org.reactivestreams.Publisher;

import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.SignalType;
import reactor.core.scheduler.Schedulers;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

/**
 * Runs a {@link Mono} or a {@link Flux} under a lock, without blocking.
 *
 * <pre>{@code
 * Mono<Receipt> receipt = reactorLocks.mono("order:17", held -> ship(17, held.token()));
 * }</pre>
 *
 * <p>Each subscription takes the lock as a {@link LockHandle}, so there is no re-entry. The lock is
 * released when the work completes, fails or is cancelled. If it is lost, the work is cancelled,
 * and the result is {@link LockException.Lost}.
 */
public final class ReactorLocks {
    private final RedisLocks locks;
    private final Duration wait;

    /** Waits for each lock for as long as it takes. */
    public ReactorLocks(RedisLocks locks) {
        this(Objects.requireNonNull(locks, "locks"), Duration.ofNanos(Protocol.FOREVER));
    }

    private ReactorLocks(RedisLocks locks, Duration wait) {
        this.locks = locks;
        this.wait = wait;
    }

    /**
     * Returns a copy that fails with {@link LockException.Busy} after this wait. Zero asks once.
     */
    public ReactorLocks withWait(Duration wait) {
        return new ReactorLocks(locks, Objects.requireNonNull(wait, "wait"));
    }

    /** As {@link #mono(RedisLock, Function)}, with the default options. */
    public <T> Mono<T> mono(String key, Function<LockHandle, ? extends Mono<T>> work) {
        return mono(locks.get(key), work);
    }

    /** Emits the work's value once the lock is released, and only if it was held until then. */
    public <T> Mono<T> mono(RedisLock lock, Function<LockHandle, ? extends Mono<T>> work) {
        return flux(lock, work).singleOrEmpty();
    }

    /** As {@link #flux(RedisLock, Function)}, with the default options. */
    public <T> Flux<T> flux(String key, Function<LockHandle, ? extends Publisher<T>> work) {
        return flux(locks.get(key), work);
    }

    /** Emits the work's values as they come, and ends once the lock is released. */
    public <T> Flux<T> flux(RedisLock lock, Function<LockHandle, ? extends Publisher<T>> work) {
        Objects.requireNonNull(lock, "lock");
        Objects.requireNonNull(work, "work");
        // Starting a request reads random bytes, and at first the name of the host.
        return Flux.defer(() -> new Turn<T>(lock, wait, work).run())
                .subscribeOn(Schedulers.boundedElastic(), false);
    }

    /**
     * One subscription. It keeps the future of its grant, since Reactor drops a value that meets a
     * cancellation.
     */
    private static final class Turn<T> {
        private final String key;
        private final Function<LockHandle, ? extends Publisher<T>> work;
        private final CompletableFuture<Optional<LockHandle>> grant;

        /** Set by whichever comes first: the start of the work, or the cancellation. */
        private final AtomicBoolean isDecided = new AtomicBoolean();

        private final CompletableFuture<Void> subscribed = new CompletableFuture<>();

        Turn(RedisLock lock, Duration wait, Function<LockHandle, ? extends Publisher<T>> work) {
            key = lock.key;
            this.work = work;
            grant = lock.tryAcquireAsync(wait);
        }

        Flux<T> run() {
            return Mono.fromFuture(grant)
                    // Work that blocks would fill the common pool, which delivers all grants.
                    .publishOn(Schedulers.boundedElastic())
                    .flatMapMany(
                            found ->
                                    runAndRelease(
                                            found.orElseThrow(() -> new LockException.Busy(key))))
                    // Unlike doOnCancel, this runs after the work has been cancelled.
                    .doFinally(
                            signal -> {
                                // A full scheduler drops the grant, and signals an error.
                                if (signal == SignalType.CANCEL || !isDecided.get()) {
                                    giveUp();
                                }
                            });
        }

        private Flux<T> runAndRelease(LockHandle held) {
            CompletableFuture<Boolean> loss = new CompletableFuture<>();
            held.onLost(() -> loss.complete(true));
            Mono<T> release =
                    Mono.fromFuture(held::releaseAsync)
                            .flatMap(
                                    wasHeld ->
                                            wasHeld ? Mono.empty() : Mono.error(held.lease.lost()));
            return Flux.from(start(held))
                    .takeUntilOther(Mono.fromFuture(loss))
                    .onErrorResume(
                            failure ->
                                    release.doOnError(failure::addSuppressed)
                                            .onErrorResume(second -> Mono.empty())
                                            .then(Mono.error(failure)))
                    .concatWith(release);
        }

        private Publisher<T> start(LockHandle held) {
            Flux<T> whileHeld =
                    Flux.defer(
                            () -> {
                                held.lease.requireHeld();
                                return work.apply(held);
                            });
            return subscriber -> {
                try {
                    (isDecided.getAndSet(true) ? Flux.<T>empty() : whileHeld).subscribe(subscriber);
                } catch (RuntimeException | Error fatal) {
                    // Reactor throws some failures, such as a missing class, instead of signalling
                    // them.
                    held.releaseAsync();
                    throw fatal;
                } finally {
                    subscribed.complete(null);
                }
            };
        }

        /**
         * Work that runs inside its subscription cannot be stopped, so it keeps the lock until
         * then.
         */
        private void giveUp() {
            grant.cancel(false);
            boolean hasStarted = isDecided.getAndSet(true);
            grant.thenAccept(
                    found ->
                            found.ifPresent(
                                    held -> {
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
