package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import reactor.core.Disposable;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Sinks;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * Tests {@code withFinishOnCancel()}, with which work continues after its subscriber has cancelled.
 * Runs with every tested version of Reactor.
 */
@Timeout(120)
class ReactorFinishOnCancelTest {
    private static final String UNHEARD = "failed after its request was cancelled";

    private final Warnings warnings = new Warnings();
    private final MemoryServer memory = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(memory);
    private final ReactorLocks reactor = new ReactorLocks(locks).withFinishOnCancel();
    private final Sinks.One<Integer> commit = Sinks.one();

    @AfterEach
    void close() {
        warnings.close();
    }

    @Test
    void withoutACancellationItIsAnyMono() {
        assertEquals(1, reactor.mono("k", held -> Mono.just(1)).block());
        assertNull(reactor.mono("k", held -> Mono.empty()).block());
        assertThrows(
                ArithmeticException.class,
                reactor.mono("k", held -> Mono.error(new ArithmeticException()))::block);
        assertEquals(List.of(), memory.heldKeys());
    }

    @Test
    void theLockIsHeldUntilTheWorkEndsWithItsContext() throws Exception {
        CompletableFuture<String> user = new CompletableFuture<>();
        Mono<String> readUser = Mono.deferContextual(context -> Mono.just(context.get("user")));
        cancelDuringTheCommit(
                reactor.withWait(Duration.ofMinutes(1))
                        .mono("k", held -> commit.asMono().then(readUser).doOnNext(user::complete))
                        .contextWrite(context -> context.put("user", "ann")));

        assertEquals(List.of("k"), memory.heldKeys());
        commit.tryEmitValue(1);
        assertEquals("ann", user.get());
        waitUntil("it is released", () -> memory.heldKeys().isEmpty());
    }

    @Test
    void workThatBlocksIsNotInterrupted() throws Exception {
        CompletableFuture<Integer> written = new CompletableFuture<>();
        cancelDuringTheCommit(
                reactor.mono(
                        "k",
                        held ->
                                Mono.fromCallable(() -> commit.asMono().block())
                                        .doOnNext(written::complete)
                                        .doOnError(written::completeExceptionally)));

        commit.tryEmitValue(1);
        assertEquals(1, written.get());
        waitUntil("it is released", () -> memory.heldKeys().isEmpty());
    }

    @Test
    void aFailureAfterTheCancellationIsLoggedAndReleases() throws Exception {
        cancelDuringTheCommit(reactor.mono("a\nb", held -> commit.asMono()));
        commit.tryEmitError(new ArithmeticException());
        warnings.await("\"a\\nb\" " + UNHEARD);
        assertEquals(List.of(), memory.heldKeys());
    }

    @Test
    void aLossAfterTheCancellationCancelsTheWork() throws Exception {
        cancelDuringTheCommit(reactor.mono("lost", held -> commit.asMono()));
        memory.revoke("lost");
        waitUntil("the work is cancelled", () -> commit.currentSubscriberCount() == 0);
        warnings.await("\"lost\" " + UNHEARD);
    }

    @Test
    void theWaitStillHasItsLimit() {
        memory.occupy("k");
        ReactorLocks hasty = new ReactorLocks(locks).withWait(Duration.ZERO).withFinishOnCancel();
        assertThrows(LockException.Busy.class, hasty.mono("k", held -> Mono.just(1))::block);
    }

    @Test
    void aFluxIsRefused() {
        assertThrows(IllegalStateException.class, () -> reactor.flux("k", held -> Flux.never()));
    }

    private void cancelDuringTheCommit(Mono<?> request) throws Exception {
        Disposable subscription = request.subscribe();
        waitUntil("it commits", () -> commit.currentSubscriberCount() == 1);
        subscription.dispose();
    }
}
