package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.reactivestreams.Subscription;

import reactor.core.Disposable;
import reactor.core.publisher.BaseSubscriber;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Sinks;

import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.List;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;

/** Tests {@link ReactorLocks}. Runs with every tested version of Reactor. */
@Timeout(120)
class ReactorLocksTest {
    private final MemoryServer memory = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(memory);
    private final ReactorLocks reactor = new ReactorLocks(locks);

    @Test
    void eachSubscriptionLocksAndGetsItsValueAfterTheRelease() {
        Mono<Long> token =
                reactor.mono(
                                "k",
                                held -> {
                                    assertEquals(List.of("k"), memory.heldKeys());
                                    return Mono.just(held.token());
                                })
                        .doOnNext(value -> assertEquals(List.of(), memory.heldKeys()));

        assertEquals(List.of(), memory.heldKeys());
        assertTrue(token.block() < token.block());
        assertNull(reactor.mono("k", held -> Mono.empty()).block());
    }

    @Test
    void aFluxHoldsTheLockUntilItsEndAndSeesTheContext() {
        Flux<Object> values =
                reactor.flux(
                                "k",
                                held ->
                                        Flux.deferContextual(context ->
                                                Flux.<Object>just(context.get("user"), 2)))
                        .doOnNext(value -> assertEquals(List.of("k"), memory.heldKeys()))
                        .contextWrite(context -> context.put("user", "ann"));
        assertEquals(List.of("ann", 2), values.collectList().block());
        assertEquals(List.of(), memory.heldKeys());
    }

    @Test
    void theWorkStartsOnAThreadThatMayBlock() {
        String thread =
                reactor.mono("k", held -> Mono.just(Thread.currentThread().getName())).block();
        assertTrue(thread.startsWith("boundedElastic"), thread);
    }

    @Test
    void workThatFailsInEitherWayReleases() {
        assertThrows(
                ArithmeticException.class,
                reactor.mono("k", held -> Mono.error(new ArithmeticException()))::block);
        assertEquals(List.of(), memory.heldKeys());
        assertThrows(
                ArithmeticException.class,
                reactor.mono(
                                "k",
                                held -> {
                                    throw new ArithmeticException();
                                })
                        ::block);
        assertEquals(List.of(), memory.heldKeys());
    }

    @Test
    void aFailureThatReactorDoesNotSignalReleasesToo() throws Exception {
        CompletableFuture<Void> started = new CompletableFuture<>();
        reactor.mono(
                        "k",
                        held -> {
                            started.complete(null);
                            throw new NoClassDefFoundError("on purpose");
                        })
                .toFuture();
        started.join();
        waitUntil("it is released", () -> memory.heldKeys().isEmpty());
    }

    @Test
    void aWaitEndsAsBusyAndAnOutageDoesNot() {
        Mono<Integer> once = reactor.withWait(Duration.ZERO).mono("k", held -> Mono.just(1));
        memory.occupy("k");
        assertThrows(LockException.Busy.class, once::block);
        memory.setReachable(false);
        assertThrows(UncheckedIOException.class, once::block);
    }

    @Test
    void aLossCancelsTheWork() {
        CompletableFuture<Void> started = new CompletableFuture<>();
        AtomicBoolean isCancelled = new AtomicBoolean();
        CompletableFuture<Object> result =
                reactor.mono(
                                "k",
                                held ->
                                        Mono.never()
                                                .doOnRequest(count -> started.complete(null))
                                                .doOnCancel(() -> isCancelled.set(true)))
                        .toFuture();
        started.join();
        memory.revoke("k");

        assertLost(result);
        assertTrue(isCancelled.get());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aLossInterruptsWorkThatBlocks(boolean finishesOnCancel) throws Exception {
        CompletableFuture<Void> started = new CompletableFuture<>();
        CountDownLatch ended = new CountDownLatch(1);
        Mono<Object> work =
                Mono.fromCallable(() -> {
                    started.complete(null);
                    try {
                        return new CompletableFuture<>().get();
                    } finally {
                        ended.countDown();
                    }
                });
        CompletableFuture<Object> result =
                (finishesOnCancel ? reactor.withFinishOnCancel() : reactor)
                        .mono("k", held -> work)
                        .toFuture();
        started.join();
        memory.revoke("k");

        assertLost(result);
        ended.await();
    }

    @Test
    void workThatFailsBecauseALossStopsItDoesNotHideTheLoss() throws Exception {
        Sinks.One<Integer> end = Sinks.one();
        Mono<Integer> work =
                end.asMono().doOnCancel(() -> end.tryEmitError(new InterruptedException()));
        CompletableFuture<Integer> result = reactor.mono("k", held -> work).toFuture();
        waitUntil("the work has started", () -> end.currentSubscriberCount() == 1);
        memory.revoke("k");
        assertLost(result);
    }

    @Test
    void aLossIsSignalledWhileWorkIgnoresIt() {
        CompletableFuture<Void> started = new CompletableFuture<>();
        CompletableFuture<Integer> end = new CompletableFuture<>();
        CompletableFuture<Integer> result =
                reactor.mono(
                                "k",
                                held -> {
                                    started.complete(null);
                                    return Mono.just(end.join());
                                })
                        .toFuture();
        started.join();
        memory.revoke("k");
        assertLost(result);
        end.complete(1);
    }

    @Test
    void aFluxCompletesWithoutDemand() throws Exception {
        endAfterOneValue(reactor.flux("k", held -> Flux.just(1)), () -> {}).get();
        assertEquals(List.of(), memory.heldKeys());
    }

    @Test
    void aFluxReportsALossWithoutDemand() {
        CompletableFuture<Void> received = new CompletableFuture<>();
        CompletableFuture<Void> end =
                endAfterOneValue(
                        reactor.flux("k", held -> Flux.just(1, 2)), () -> received.complete(null));
        received.join();
        memory.revoke("k");
        assertLost(end);
    }

    @Test
    void aLossThatOnlyTheReleaseFindsTakesThePlaceOfTheValue() {
        assertThrows(
                LockException.Lost.class,
                reactor.mono(
                                "k",
                                held ->
                                        Mono.just(
                                                locks.forceRelease(
                                                        locks.inspect("k").holders().get(0))))
                        ::block);
    }

    @Test
    void aCancellationStopsTheWorkBeforeItReleases() throws Exception {
        CompletableFuture<Void> started = new CompletableFuture<>();
        CompletableFuture<List<String>> heldAtTheCancellation = new CompletableFuture<>();
        Disposable request =
                reactor.mono(
                                "k",
                                held ->
                                        Mono.never()
                                                .doOnRequest(count -> started.complete(null))
                                                .doOnCancel(() ->
                                                        heldAtTheCancellation.complete(
                                                                memory.heldKeys())))
                        .subscribe();
        started.join();
        request.dispose();

        assertEquals(List.of("k"), heldAtTheCancellation.join());
        waitUntil("it is released", () -> memory.heldKeys().isEmpty());
    }

    @Test
    void workThatACancellationCannotStopKeepsTheLock() throws Exception {
        CompletableFuture<Void> started = new CompletableFuture<>();
        CompletableFuture<Integer> end = new CompletableFuture<>();
        Disposable request =
                reactor.mono(
                                "k",
                                held -> {
                                    started.complete(null);
                                    return Mono.just(end.join());
                                })
                        .subscribe();
        started.join();
        request.dispose();

        assertEquals(List.of("k"), memory.heldKeys());
        end.complete(1);
        waitUntil("it is released", () -> memory.heldKeys().isEmpty());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCancelledWaiterLeavesTheQueue(boolean finishesOnCancel) throws Exception {
        memory.occupy("k");
        Disposable request =
                (finishesOnCancel ? reactor.withFinishOnCancel() : reactor)
                        .mono("k", held -> Mono.just(1))
                        .subscribe();
        waitUntil("it waits", () -> locks.inspect("k").waiters() == 1);
        request.dispose();
        waitUntil("it has left", () -> locks.inspect("k").waiters() == 0);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void requestsThatAreCancelledAtRandomMomentsLeaveNoLock(boolean finishesOnCancel)
            throws Exception {
        ReactorLocks chosen = finishesOnCancel ? reactor.withFinishOnCancel() : reactor;
        Mono<?> rest = finishesOnCancel ? Mono.delay(Duration.ofMillis(1)) : Mono.never();
        Random random = new Random(1);
        AtomicInteger started = new AtomicInteger();
        // The pause adapts to the speed of the machine, so that cancellations keep racing with
        // grants.
        long pause = 100_000;
        int requests = 3000;
        for (int number = 0; number < requests; number++) {
            int before = started.get();
            Disposable request =
                    chosen.mono(
                                    "k" + number,
                                    held -> Mono.just(started.incrementAndGet()).then(rest))
                            .subscribe();
            LockSupport.parkNanos(random.nextLong(pause));
            request.dispose();
            pause =
                    started.get() > before
                            ? pause * 9 / 10 + 1
                            : Math.min(pause * 11 / 10 + 1000, 2_000_000);
        }

        waitUntil("no lock is left", () -> memory.heldKeys().isEmpty());
        assertTrue(started.get() > 0 && started.get() < requests, started::toString);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    @SuppressWarnings("deprecation") // Lettuce 6 has no other way to its reactive commands.
    void itCanStartOnTheEventLoop(boolean isQuorum) throws Exception {
        try (ServerProcess server = new ServerProcess();
                ServerProcess coordinator = isQuorum ? server.startCoordinator() : null) {
            io.lettuce.core.RedisClient client =
                    io.lettuce.core.RedisClient.create(
                            "redis://"
                                    + ServerProcess.HOST
                                    + ":"
                                    + (isQuorum ? coordinator : server).port);
            var connection = client.connect();
            var connector = new LettuceConnector(connection, client::connectPubSub);
            try (RedisLocks real =
                    isQuorum ? RedisLocks.quorum(List.of(connector)) : new RedisLocks(connector)) {
                Mono<String> locked =
                        new ReactorLocks(real)
                                .mono(
                                        "k",
                                        held ->
                                                Mono.fromCallable(() -> server.call("EXISTS k"))
                                                        .delayUntil(reply ->
                                                                connection.reactive().ping()));
                assertEquals(":1", connection.reactive().ping().then(locked).block());
                assertEquals(":0", server.call("EXISTS k"));
            } finally {
                client.shutdown();
            }
        }
    }

    static void assertLost(CompletableFuture<?> result) {
        assertInstanceOf(
                LockException.Lost.class,
                assertThrows(ExecutionException.class, result::get).getCause());
    }

    private static CompletableFuture<Void> endAfterOneValue(
            Flux<Integer> values, Runnable onValue) {
        CompletableFuture<Void> end = new CompletableFuture<>();
        values.doOnNext(value -> onValue.run())
                .doOnComplete(() -> end.complete(null))
                .doOnError(end::completeExceptionally)
                .subscribe(
                        new BaseSubscriber<>() {
                            @Override
                            protected void hookOnSubscribe(Subscription subscription) {
                                request(1);
                            }

                            @Override
                            protected void hookOnError(Throwable failure) {
                                // The test reads the failure from the future. Ignore it here, or
                                // Reactor would log it.
                            }
                        });
        return end;
    }
}
