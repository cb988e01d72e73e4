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
 * Subscribes to work on Reactor's {@code boundedElastic} scheduler. Unlike {@code subscribeOn},
 * this does not keep a worker reserved after {@code subscribe} has returned.
 *
 * <p>That scheduler assigns each task to a thread as soon as it is submitted. In a burst it may
 * pick a thread that stays blocked for long, while the others are idle a moment later. So if the
 * work has not started in time, another task is submitted, and the first task to run starts the
 * work.
 */
public final class ElasticStart {
    private static final long FIRST_PATIENCE = TimeUnit.MILLISECONDS.toNanos(50);

    /**
     * Each further task is submitted after a delay this many times longer, so that few tasks pile
     * up while all threads are busy.
     */
    private static final int PATIENCE_FACTOR = 4;

    private final Disposable.Composite tasks = Disposables.composite();

    /** Completes when the first submitted task runs, or when the flux is cancelled. */
    private final CompletableFuture<Void> taken = new CompletableFuture<>();

    /** The thread that is subscribing to the work, or null. */
    private volatile Thread runner;

    /** Whether {@link #runner} is executing the subscriber's {@code onNext} instead of the work. */
    private boolean isEmitting;

    private boolean isStopped;

    /** Whether {@link #interrupt()} has been called. Only its first call counts. */
    private boolean isInterruptDecided;

    /**
     * Returns the work as a flux for a single subscriber. Cancelling the flux, as a lost lock does,
     * interrupts work that blocks inside {@code subscribe}. If that thread is in the subscriber's
     * {@code onNext}, the interrupt is delayed until {@code onNext} returns.
     */
    public <T> Flux<T> run(Publisher<T> work) {
        return Mono.<Boolean>create(
                        ready -> {
                            schedule(ready);
                            repeatIfLate(ready, FIRST_PATIENCE);
                        })
                .flatMapMany(ready -> work)
                .doFinally(signal -> {
                    if (signal == SignalType.CANCEL) {
                        stop();
                    }
                })
                .transform(Operators.<T, T>lift((source, subscriber) -> new Emitter<>(subscriber)));
    }

    /**
     * Interrupts the thread that runs the work, even if it is in the subscriber's {@code onNext}.
     * This does nothing when called on that same thread, as happens with {@code next()} or {@code
     * take}.
     */
    public synchronized void interrupt() {
        // The runner must not call dispose(), even though Reactor spares a task that disposes of
        // itself. If schedule() adds the runner's task afterwards, the adding thread disposes of
        // it, and that interrupts the runner.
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

    /**
     * Marks the start of {@code onNext}. Returns false after {@link #stop}, whose interrupt may be
     * pending and must not reach the subscriber.
     */
    private synchronized boolean beginEmitting() {
        isEmitting = !isStopped;
        return isEmitting;
    }

    private synchronized void endEmitting() {
        isEmitting = false;
        if (isStopped && !isInterruptDecided) {
            // Deliver the interrupt that stop() postponed. Disposing of the task would not do that,
            // because Reactor never interrupts the disposing thread.
            Thread.currentThread().interrupt();
        }
    }

    private void schedule(MonoSink<Boolean> ready) {
        try {
            tasks.add(Schedulers.boundedElastic().schedule(() -> startOnce(ready)));
        } catch (OutOfMemoryError noThread) {
            // Reactor rethrows an Error instead of signalling it, and then nothing would release
            // the lock.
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
                        // The scheduler's queue is full. The task that was submitted first will
                        // still run.
                    }
                    repeatIfLate(ready, patience * PATIENCE_FACTOR);
                });
    }

    /**
     * Records when the runner thread is inside the subscriber's {@code onNext}, so that a loss does
     * not interrupt the subscriber's code.
     */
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
