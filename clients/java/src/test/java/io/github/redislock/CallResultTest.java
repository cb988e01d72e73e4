package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.reactivestreams.Publisher;

import reactor.core.publisher.Flux;
import reactor.core.publisher.Hooks;
import reactor.core.publisher.Mono;
import reactor.core.publisher.Sinks;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;

/** Tests what the work of {@code call} may return. Runs with every tested version of Reactor. */
@Timeout(120)
class CallResultTest {
    private final MemoryServer server = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(server);
    private final RedisLock lock = locks.get("a");

    @AfterEach
    void close() {
        Hooks.resetOnOperatorDebug();
        locks.close();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aPublisherWithWorkLeftIsRefusedAndTheLockIsFreed(boolean isDebugging) {
        if (isDebugging) {
            Hooks.onOperatorDebug();
        }
        RedisMultiLock both = locks.getMultiLock(List.of("a", "b"));
        Publisher<Object> foreign = subscriber -> subscriber.onNext(server.heldKeys());
        for (Object late :
                List.of(
                        Mono.fromSupplier(server::heldKeys),
                        Flux.just(1, 2).map(each -> server.heldKeys()),
                        foreign)) {
            assertRefused(() -> lock.call(() -> late));
            assertRefused(() -> lock.call(Duration.ZERO, () -> late));
            assertRefused(() -> both.call(() -> late));
            assertRefused(() -> both.call(Duration.ZERO, () -> late));
        }
    }

    @Test
    void reactorLocksCoverThePublisher() {
        Mono<List<String>> held =
                new ReactorLocks(locks).mono("a", handle -> Mono.fromSupplier(server::heldKeys));
        assertEquals(List.of("a"), held.block());
    }

    @Test
    void aPublisherMayBeBuiltOutsideTheCall() {
        Flux<String> keys = Flux.fromIterable(lock.call(server::heldKeys)).map(key -> key + "!");
        assertEquals("a!", keys.blockLast());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aStartedJobOrAFinishedResultIsReturned(boolean isDebugging) {
        if (isDebugging) {
            Hooks.onOperatorDebug();
        }
        for (Object result :
                Arrays.asList(
                        null,
                        new FutureTask<>(() -> 1),
                        CompletableFuture.completedFuture(1),
                        Stream.of(1),
                        Optional.of(1),
                        List.of(1).iterator(),
                        Mono.just(1),
                        Mono.empty(),
                        Mono.error(new IllegalStateException("sold out")),
                        Mono.fromFuture(new CompletableFuture<>()),
                        Flux.just(1, 2),
                        Flux.range(1, 2),
                        Flux.fromIterable(List.of(1, 2)),
                        Sinks.one().asMono(),
                        Sinks.many().multicast().directBestEffort().asFlux())) {
            assertSame(result, lock.call(() -> result));
        }
    }

    private void assertRefused(Executable call) {
        String message = assertThrows(IllegalStateException.class, call).getMessage();
        assertTrue(message.startsWith("the work of call returned a publisher"), message);
        assertTrue(message.contains("use ReactorLocks"), message);
        assertEquals(List.of(), server.heldKeys());
    }
}
