package io.github.redislock.internal.api;

import io.github.redislock.internal.runtime.Scheduler;

import org.reactivestreams.Publisher;

import reactor.core.Disposable;
import reactor.core.Disposables;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.MonoSink;
import reactor.core.publisher.SignalType;
import reactor.core.scheduler.Schedulers;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;

/**
 * Subscribes to work on Reactor's {@code boundedElastic}. Unlike {@code subscribeOn}, it keeps no
 * worker once that call has returned.
 *
 * <p>That scheduler ties a task to one thread at once. In a burst it may pick a thread that blocks
 * for long, although the others are idle a moment later. So a start that is late is scheduled
 * again, and the first task to run takes it.
 */
public final class ElasticStart {
    private static final long FIRST_PATIENCE = TimeUnit.MILLISECONDS.toNanos(50);

    /** Keeps the extra tasks few while all threads are really busy. */
    private static final int PATIENCE_FACTOR = 4;

    private final Disposable.Composite tasks = Disposables.composite();

    /** Completed by the first task that runs, or by the cancellation. */
    private final CompletableFuture<Void> taken = new CompletableFuture<>();

    private ElasticStart() {}

    /** Serves one subscription. A cancellation interrupts work that blocks in its subscription. */
    public static <T> Flux<T> of(Publisher<T> work) {
        ElasticStart start = new ElasticStart();
        return Mono.<Boolean>create(
                        ready -> {
                            start.schedule(ready);
                            start.repeatIfLate(ready, FIRST_PATIENCE);
                        })
                .flatMapMany(ready -> work)
                .doFinally(
                        signal -> {
                            if (signal == SignalType.CANCEL) {
                                start.taken.complete(null);
                                start.tasks.dispose();
                            }
                        });
    }

    private void schedule(MonoSink<Boolean> ready) {
        Runnable task =
                () -> {
                    if (taken.complete(null)) {
                        ready.success(true);
                    }
                };
        tasks.add(Schedulers.boundedElastic().schedule(task));
    }

    private void repeatIfLate(MonoSink<Boolean> ready, long patience) {
        Scheduler.SYSTEM.unlessDone(
                taken,
                patience,
                () -> {
                    try {
                        schedule(ready);
                    } catch (RejectedExecutionException ignored) {
                        // The scheduler is full. The first task keeps its place.
                    }
                    repeatIfLate(ready, patience * PATIENCE_FACTOR);
                });
    }
}
