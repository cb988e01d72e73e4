package io.github.redislock.internal.api;

import io.github.redislock.internal.runtime.Scheduler;

import org.reactivestreams.Publisher;
import org.reactivestreams.Subscription;

import reactor.core.CoreSubscriber;
import reactor.core.Disposable;
import reactor.core.Disposables;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.MonoSink;
import reactor.core.publisher.Operators;
import reactor.core.publisher.SignalType;
import reactor.core.scheduler.Schedulers;
import reactor.util.context.Context;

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

    /** The thread that is subscribing to the work, or null. */
    private volatile Thread runner;

    /** Whether the runner is in the subscriber's {@code onNext}, and so outside the work. */
    private boolean isEmitting;

    private boolean isStopped;

    /** Whether {@link #interrupt()} has been called. Only its first call counts. */
    private boolean isInterruptDecided;

    /**
     * Serves one subscription. Cancelling it, as a loss does, interrupts work that blocks in its
     * subscription. If that thread is in the subscriber's {@code onNext}, the interrupt follows it.
     */
    public <T> Flux<T> run(Publisher<T> work) {
        return Mono.<Boolean>create(
                        ready -> {
                            schedule(ready);
                            repeatIfLate(ready, FIRST_PATIENCE);
                        })
                .flatMapMany(ready -> work)
                .doFinally(
                        signal -> {
                            if (signal == SignalType.CANCEL) {
                                stop();
                            }
                        })
                .transform(Operators.<T, T>lift((source, subscriber) -> new Emitter<>(subscriber)));
    }

    /**
     * Interrupts the work's thread even in the subscriber's {@code onNext}, unless that thread is
     * the caller, as with {@code next()} or {@code take}.
     */
    public synchronized void interrupt() {
        // The runner must not dispose of the tasks either: if its own task is added only after
        // that, the thread that adds it disposes of it, which is an interrupt.
        if (!isInterruptDecided && !Thread.currentThread().equals(runner)) {
            tasks.dispose();
        }
        isInterruptDecided = true;
    }

    private synchronized void stop() {
        taken.complete(null);
        isStopped = true;
        if (!isEmitting) {
            interrupt();
        }
    }

    /** Returns false after a stop, whose interrupt may be pending. */
    private synchronized boolean beginEmitting() {
        isEmitting = !isStopped;
        return isEmitting;
    }

    private synchronized void endEmitting() {
        isEmitting = false;
        if (isStopped && !isInterruptDecided) {
            // Reactor does not interrupt a task that disposes itself.
            Thread.currentThread().interrupt();
        }
    }

    private void schedule(MonoSink<Boolean> ready) {
        try {
            tasks.add(Schedulers.boundedElastic().schedule(() -> startOnce(ready)));
        } catch (OutOfMemoryError noThread) {
            // Reactor would throw an Error instead of signalling it, and the lock would stay held.
            throw new RejectedExecutionException("the process cannot start a thread", noThread);
        }
    }

    private void startOnce(MonoSink<Boolean> ready) {
        if (taken.complete(null)) {
            runner = Thread.currentThread();
            try {
                ready.success(true);
            } finally {
                runner = null;
            }
        }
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

    /** Marks the time that the runner spends in the subscriber's {@code onNext}. */
    private final class Emitter<T> implements CoreSubscriber<T> {
        private final CoreSubscriber<? super T> subscriber;

        Emitter(CoreSubscriber<? super T> subscriber) {
            this.subscriber = subscriber;
        }

        @Override
        public void onNext(T value) {
            if (!Thread.currentThread().equals(runner)) {
                subscriber.onNext(value);
            } else if (beginEmitting()) {
                try {
                    subscriber.onNext(value);
                } finally {
                    endEmitting();
                }
            } else {
                Operators.onDiscard(value, currentContext());
            }
        }

        @Override
        public Context currentContext() {
            return subscriber.currentContext();
        }

        @Override
        public void onSubscribe(Subscription subscription) {
            subscriber.onSubscribe(subscription);
        }

        @Override
        public void onError(Throwable failure) {
            subscriber.onError(failure);
        }

        @Override
        public void onComplete() {
            subscriber.onComplete();
        }
    }
}
