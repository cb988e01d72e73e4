package io.github.redislock;

import static io.github.redislock.ReactorLocksTest.assertLost;
import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.runtime.Callbacks;
import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import reactor.core.Disposable;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Sinks;
import reactor.core.scheduler.Scheduler;
import reactor.core.scheduler.Schedulers;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Tests which threads {@link ReactorLocks} uses, and what happens when no thread is available. Runs
 * with every tested version of Reactor.
 */
@Timeout(120)
class ReactorSchedulingTest {
    private final MemoryServer memory = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(memory);
    private final ReactorLocks reactor = new ReactorLocks(locks);
    private final RedisLock job = locks.get("k").withHoldAtLeast(Duration.ofSeconds(20));

    /** A task that a test needs to block waits for this future. */
    private final CompletableFuture<Void> end = new CompletableFuture<>();

    private final BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
    private final AtomicBoolean hasStarted = new AtomicBoolean();

    @AfterEach
    void close() {
        end.complete(null);
        Schedulers.resetFactory();
    }

    @Test
    void workThatBlocksDelaysNoOtherLock() throws Exception {
        reactor.mono("report", held -> Mono.fromRunnable(this::startAndBlock)).subscribe();
        waitUntil("the report blocks", hasStarted::get);

        int requests = 10 * Schedulers.DEFAULT_BOUNDED_ELASTIC_SIZE;
        Sinks.Empty<Void> gate = Sinks.empty();
        CompletableFuture<Void> all =
                Flux.range(0, requests)
                        .flatMap(
                                number -> reactor.mono("k" + number, held -> gate.asMono()),
                                requests)
                        .then()
                        .toFuture();
        waitUntil("all work has started", () -> gate.currentSubscriberCount() == requests);
        gate.tryEmitEmpty();
        all.get();
    }

    @Test
    void aStartThatIsStuckBehindOtherWorkTakesAnotherThreadAndRunsOnce() throws Exception {
        replaceBoundedElastic(tasks::add);
        CompletableFuture<Boolean> result =
                reactor.mono("k", held -> Mono.just(hasStarted.getAndSet(true))).toFuture();
        Runnable stuck = tasks.take();
        tasks.take().run();
        assertFalse(result.get());

        hasStarted.set(false);
        stuck.run();
        assertFalse(hasStarted.get());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aGrantThatAFullSchedulerRefusesIsFreeAtOnce(boolean finishesOnCancel) throws Exception {
        replaceBoundedElastic(task -> {
            throw new RejectedExecutionException();
        });
        ReactorLocks chosen = finishesOnCancel ? reactor.withFinishOnCancel() : reactor;
        assertThrows(RejectedExecutionException.class, chosen.mono(job, held -> start())::block);
        assertFreeBeforeTheMinimumHold();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCancellationBeforeTheWorkHasAThreadFreesTheLock(boolean finishesOnCancel)
            throws Exception {
        replaceBoundedElastic(tasks::add);
        ReactorLocks chosen = finishesOnCancel ? reactor.withFinishOnCancel() : reactor;
        Disposable request = chosen.mono(job, held -> start()).subscribe();
        Runnable task = tasks.take();
        request.dispose();

        assertFreeBeforeTheMinimumHold();
        task.run();
        assertFalse(hasStarted.get());
    }

    @Test
    void workDoesNotStartAfterALossOfWhichNoListenerKnowsYet() throws Exception {
        replaceBoundedElastic(tasks::add);
        CompletableFuture<Boolean> result = reactor.mono("k", held -> start()).toFuture();
        Runnable task = tasks.take();
        // Occupy every thread that could run an onLost task.
        for (int number = 0; number < 100; number++) {
            Callbacks.run(end::join);
        }
        memory.revoke("k");
        task.run();

        assertFalse(hasStarted.get());
        assertLost(result);
    }

    @Test
    void aSubscriberThatBlocksAfterALossHasNoThreadOfTheListeners() throws Exception {
        for (int round = 0; round < 20; round++) {
            Sinks.Empty<Void> work = Sinks.empty();
            CompletableFuture<String> thread =
                    reactor.mono("k", held -> work.asMono().thenReturn(""))
                            .onErrorResume(lost -> Mono.just(Thread.currentThread().getName()))
                            .toFuture();
            waitUntil("the work has started", () -> work.currentSubscriberCount() == 1);
            memory.revoke("k");
            assertEquals("redis-lock-io", thread.get());
        }
    }

    @Test
    void quickCallbacksOfGrantsAndReleasesReuseThreads() throws Exception {
        Set<Thread> threads = ConcurrentHashMap.newKeySet();
        int rounds = 500;
        for (int round = 0; round < rounds; round++) {
            locks.get("k")
                    .acquireAsync()
                    .whenComplete((held, failure) -> threads.add(Thread.currentThread()))
                    .thenCompose(LockHandle::releaseAsync)
                    .thenRun(() -> threads.add(Thread.currentThread()))
                    .get();
        }
        assertTrue(threads.size() < rounds / 5, () -> threads.size() + " threads");
    }

    @Test
    void callbacksThatBlockStopNeitherOtherGrantsNorTheNoticeOfALoss() throws Exception {
        int callbacks = 100;
        CountDownLatch blocked = new CountDownLatch(callbacks);
        for (int number = 0; number < callbacks; number++) {
            // Occupy the key first, so that the grant arrives only after the callback is attached.
            String key = "k" + number;
            memory.occupy(key);
            locks.get(key)
                    .acquireAsync()
                    .thenRun(() -> {
                        blocked.countDown();
                        end.join();
                    });
            memory.revoke(key);
        }
        blocked.await();

        CountDownLatch told = new CountDownLatch(1);
        locks.get("other").acquireAsync().get().onLost(told::countDown);
        memory.revoke("other");
        told.await();
    }

    @Test
    void aGrantForWhichReactorCannotStartAThreadIsFreeAtOnce() throws Exception {
        Schedulers.setFactory(
                new Schedulers.Factory() {
                    @Override
                    public Scheduler newBoundedElastic(
                            int threads, int queued, ThreadFactory factory, int idleSeconds) {
                        ThreadFactory failing =
                                task -> {
                                    throw new OutOfMemoryError("unable to create native thread");
                                };
                        return Schedulers.Factory.super.newBoundedElastic(
                                threads, queued, failing, idleSeconds);
                    }
                });
        assertThrows(RejectedExecutionException.class, reactor.mono(job, held -> start())::block);
        assertFreeBeforeTheMinimumHold();
    }

    @Test
    void aLossSparesABlockedSubscriberAndThenInterruptsTheWork() throws Exception {
        CompletableFuture<Void> cancelled = new CompletableFuture<>();
        CompletableFuture<Boolean> workInterrupted = new CompletableFuture<>();
        CompletableFuture<Boolean> subscriberInterrupted = new CompletableFuture<>();
        Flux<Integer> work =
                Flux.create(sink -> {
                    sink.onCancel(() -> cancelled.complete(null)).next(1);
                    workInterrupted.complete(isInterruptedAwaiting(end));
                });
        CompletableFuture<Void> stored = new CompletableFuture<>();
        CompletableFuture<Void> result =
                reactor.flux("k", held -> work)
                        .doOnNext(row ->
                                subscriberInterrupted.complete(isInterruptedAwaiting(stored)))
                        .then()
                        .toFuture();
        waitUntil("the subscriber blocks", hasStarted::get);
        memory.revoke("k");
        cancelled.get();
        stored.complete(null);

        assertFalse(subscriberInterrupted.get());
        assertLost(result);
        assertTrue(workInterrupted.get());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCancellationInterruptsABlockedSubscriber(boolean isLost) throws Exception {
        CompletableFuture<Boolean> interrupted = new CompletableFuture<>();
        Disposable request =
                reactor.flux("k", held -> Flux.range(1, 2))
                        .subscribe(row -> interrupted.complete(isInterruptedAwaiting(end)));
        waitUntil("the subscriber blocks", hasStarted::get);
        if (isLost) {
            memory.revoke("k");
        }
        request.dispose();
        assertTrue(interrupted.get());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aSubscriberThatCancelsItsOwnFluxIsNotInterrupted(boolean usesTake) throws Exception {
        CompletableFuture<Void> cancelled = new CompletableFuture<>();
        CompletableFuture<Thread> starter = new CompletableFuture<>();
        Scheduler real = Schedulers.newSingle("work", true);
        // The call that schedules the work returns only after the subscriber has cancelled.
        useAsBoundedElastic(
                new Scheduler() {
                    @Override
                    public Disposable schedule(Runnable task) {
                        Disposable scheduled = real.schedule(task);
                        if (starter.complete(Thread.currentThread())) {
                            cancelled.join();
                        }
                        return scheduled;
                    }

                    @Override
                    public Worker createWorker() {
                        return real.createWorker();
                    }

                    @Override
                    public void dispose() {
                        real.dispose();
                    }
                });
        Flux<Integer> rows = reactor.flux("k", held -> Flux.range(1, 5));
        CompletableFuture<Boolean> interrupted =
                (usesTake ? rows.take(1).last() : rows.next())
                        .map(row -> isInterruptedAwaiting(end))
                        .toFuture();
        waitUntil("the subscriber blocks", hasStarted::get);
        cancelled.complete(null);
        waitUntil(
                "that call has returned",
                () -> !Arrays.toString(starter.get().getStackTrace()).contains("ElasticStart"));
        end.complete(null);

        assertFalse(interrupted.get());
        waitUntil("the lock is free", () -> memory.heldKeys().isEmpty());
    }

    @Test
    void writesInsideTheWorkOfAFluxAllRunUnderTheLock() {
        Mono<Boolean> write =
                Mono.delay(Duration.ofMillis(10)).map(tick -> memory.heldKeys().contains("k"));
        Flux<Boolean> writes = reactor.flux("k", held -> Flux.range(1, 2).concatMap(row -> write));
        assertEquals(List.of(true, true), writes.collectList().block());
    }

    private boolean isInterruptedAwaiting(CompletableFuture<Void> event) {
        CountDownLatch latch = new CountDownLatch(1);
        event.thenRun(latch::countDown);
        hasStarted.set(true);
        try {
            latch.await();
            return Thread.interrupted();
        } catch (InterruptedException interrupted) {
            return true;
        }
    }

    private Mono<Boolean> start() {
        return Mono.just(hasStarted.getAndSet(true));
    }

    private void startAndBlock() {
        hasStarted.set(true);
        end.join();
    }

    private void assertFreeBeforeTheMinimumHold() throws Exception {
        assertTrue(locks.get("k").tryAcquire(Duration.ofSeconds(10)).orElseThrow().release());
        assertEquals(List.of(), memory.heldKeys());
    }

    private static void replaceBoundedElastic(Executor executor) {
        useAsBoundedElastic(Schedulers.fromExecutor(executor));
    }

    private static void useAsBoundedElastic(Scheduler scheduler) {
        Schedulers.setFactory(
                new Schedulers.Factory() {
                    @Override
                    public Scheduler newBoundedElastic(
                            int threads, int queued, ThreadFactory factory, int idleSeconds) {
                        return scheduler;
                    }
                });
    }
}
