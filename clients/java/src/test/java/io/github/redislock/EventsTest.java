package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServer;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.context.Scope;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;

import net.javacrumbs.shedlock.core.LockConfiguration;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import reactor.core.publisher.Mono;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Lock;
import java.util.function.Consumer;

/**
 * Tests the lock events that are specific to Java. The conformance suite has the cases that all
 * packages share.
 */
@Timeout(120)
class EventsTest {
    private final MemoryServer memory = new MemoryServer();
    private final RedisLocks locks = new RedisLocks(memory);
    private final Recorder recorder = new Recorder();

    /** A listener that a test needs to block waits for this future. */
    private final CompletableFuture<Void> gate = new CompletableFuture<>();

    private static final class Recorder implements Consumer<LockEvent> {
        final BlockingQueue<String> events = new LinkedBlockingQueue<>();
        final Set<Thread> threads = ConcurrentHashMap.newKeySet();
        volatile String cause;

        @Override
        public void accept(LockEvent event) {
            threads.add(Thread.currentThread());
            if (event instanceof LockEvent.Hold hold) {
                cause = hold.cause().orElse(null);
                events.add(hold.key() + " " + hold.outcome());
            } else {
                events.add(event.key() + " " + ((LockEvent.Acquisition) event).outcome());
            }
        }

        /** Asserts that exactly these events have been delivered already. */
        void assertHas(String... expected) {
            List<String> found = new ArrayList<>();
            events.drainTo(found);
            assertEquals(List.of(expected), found);
        }

        void await(String... expected) throws Exception {
            ServerProcess.waitUntil("the events arrive", () -> events.size() >= expected.length);
            assertHas(expected);
        }
    }

    @AfterEach
    void close() {
        gate.complete(null);
        locks.close();
    }

    @Test
    void everyBlockingCallDeliversOnItsThreadBeforeItReturns() throws Exception {
        locks.addListener(recorder);
        locks.addListener(recorder);
        for (Lock lock :
                List.of(
                        locks.get("r:k"),
                        locks.getMultiLock(List.of("r:k")),
                        new SpringLockRegistry(locks, "r", LockOptions.DEFAULT).obtain("k"),
                        new SpringDistributedLockRegistry(locks, "r").obtain("k"))) {
            lock.lock();
            lock.lock();
            recorder.assertHas("r:k GRANTED");
            lock.unlock();
            lock.unlock();
            recorder.assertHas("r:k RELEASED");
        }
        locks.resume(locks.get("k").acquire().export()).close();
        recorder.assertHas("k GRANTED", "k EXPORTED", "k GRANTED", "k RELEASED");

        Duration minute = Duration.ofMinutes(1);
        LockConfiguration job = new LockConfiguration(Instant.now(), "k", minute, minute);
        ShedLockProvider provider = new ShedLockProvider(locks, "e", "p");
        provider.lock(job).orElseThrow().unlock();
        assertTrue(provider.lock(job).isEmpty());
        recorder.assertHas("p:e:k GRANTED", "p:e:k RELEASED", "p:e:k BUSY");
        assertEquals(Set.of(Thread.currentThread()), recorder.threads);
    }

    @ParameterizedTest
    @ValueSource(strings = {"lettuce", "jedis"})
    void listenersOfAsynchronousCallsMayUseTheClientAndBlock(String client) throws Exception {
        try (ServerProcess server = new ServerProcess();
                RedisLocks real = new RedisLocks(Connections.open(client, server.port))) {
            // The listener records an event only if both of its calls finish, which shows that it
            // runs on a safe thread. extend() would throw on an event loop, and would hang on the
            // thread that sends the renewals of Jedis. isBusy() would hang on the timer thread.
            LockHandle other = real.get("other").acquire();
            real.addListener(event -> {
                if (!event.key().equals("other")) {
                    other.extend(Duration.ofMinutes(1));
                    if (isBusy(real.get("other"))) {
                        recorder.accept(event);
                    }
                }
            });
            RedisLock lock = real.get("k", LockOptions.DEFAULT.withTtl(Duration.ofSeconds(3)));
            LockHandle held = lock.acquireAsync().get();
            assertTrue(lock.tryAcquireAsync(Duration.ofMillis(20)).get().isEmpty());
            recorder.assertHas("k GRANTED", "k BUSY");
            lock.acquireAsync().cancel(false);
            recorder.await("k CANCELLED");
            assertTrue(held.releaseAsync().get());
            recorder.assertHas("k RELEASED");

            ReactorLocks reactor = new ReactorLocks(real);
            reactor.mono(lock, handle -> Mono.just(1)).block();
            recorder.assertHas("k GRANTED", "k RELEASED");
            Mono<?> deleting =
                    reactor.mono(
                            lock,
                            handle ->
                                    Mono.fromCallable(() -> server.call("DEL k"))
                                            .then(Mono.never()));
            assertThrows(LockException.Lost.class, deleting::block);
            recorder.await("k GRANTED", "k LOST");
            other.close();
        }
    }

    private static boolean isBusy(RedisLock lock) {
        return lock.tryAcquireAsync(Duration.ofMillis(5)).join().isEmpty();
    }

    @Test
    void aReleaseWhoseFutureIsCancelledHasItsEvent() throws Exception {
        locks.addListener(recorder);
        LockHandle held = locks.get("k").acquire();
        memory.setReachable(false);
        held.releaseAsync().cancel(false);
        memory.setReachable(true);
        recorder.await("k GRANTED", "k RELEASED");
    }

    @Test
    void aReleaseThatOutlastsItsCallHasItsEventWhenItEnds() throws Exception {
        locks.addListener(recorder);
        LockHandle held = locks.get("k").withFailoverTimeout(Duration.ZERO).acquire();
        memory.setReachable(false);
        assertThrows(RuntimeException.class, held::release);
        recorder.assertHas("k GRANTED");
        memory.setReachable(true);
        recorder.await("k RELEASED");
    }

    @Test
    void aCancellationDuringTheListenerFreesTheLock() throws Exception {
        locks.addListener(recorder.andThen(event -> gate.join()));
        CompletableFuture<LockHandle> future = locks.get("k").acquireAsync();
        recorder.await("k GRANTED");
        assertTrue(future.cancel(false));
        ServerProcess.waitUntil("the lock is free", () -> memory.heldKeys().isEmpty());
        gate.complete(null);
        recorder.await("k RELEASED");
    }

    @Test
    void aThreadThatEndsAbandonsItsLockOnce() throws Exception {
        locks.addListener(recorder);
        RedisLock lock = locks.get("k", LockOptions.DEFAULT.withTtl(Duration.ofMillis(1500)));
        try (Warnings warnings = new Warnings()) {
            ServerProcess.inThread(lock::tryLock).get();
            recorder.await("k GRANTED", "k ABANDONED");
            assertEquals("its thread ended without unlocking it", recorder.cause);
            warnings.await("its holder ended without releasing it");
        }
        // Check that the expiry of "k" causes no second event. Queued events are delivered in
        // order, so such an event would arrive before the loss of "next".
        locks.get("next").acquire();
        memory.revoke("next");
        recorder.await("next GRANTED", "next LOST");
    }

    @Test
    void aReleaseThatIsRefusedAbandonsTheLock() throws Exception {
        try (ServerProcess server = new ServerProcess();
                RedisLocks real = new RedisLocks(Connections.open("jedis", server.port))) {
            real.addListener(recorder);
            LockHandle held = real.get("k").acquire();
            server.call("ACL SETUSER default -lock.release");
            assertThrows(RuntimeException.class, held::release);
            recorder.assertHas("k GRANTED", "k ABANDONED");
            assertTrue(recorder.cause.startsWith("NOPERM"), recorder.cause);
        }
    }

    @Test
    void anErrorOfAListenerIsLoggedAndCostsNoLock() {
        locks.addListener(event -> {
            throw new NoClassDefFoundError("two\nlines");
        });
        locks.addListener(recorder);
        try (Warnings warnings = new Warnings()) {
            locks.get("k").run(() -> assertEquals(List.of("k"), memory.heldKeys()));
            assertEquals(
                    2,
                    warnings.count(
                            "a lock listener failed: java.lang.NoClassDefFoundError: two\\nlines"));
        }
        recorder.assertHas("k GRANTED", "k RELEASED");
        assertEquals(List.of(), memory.heldKeys());
    }

    @Test
    void aBlockedListenerKeepsTheFirstEventsAndDelaysNoOnLostTask() throws Exception {
        AtomicInteger told = new AtomicInteger();
        locks.addListener(event -> {
            if (event instanceof LockEvent.Hold) {
                recorder.accept(event);
                gate.join();
            }
        });
        try (Warnings warnings = new Warnings().only()) {
            locks.get("first").acquire();
            memory.revoke("first");
            recorder.await("first LOST");
            for (int number = 0; number < 1100; number++) {
                locks.get("k").acquire().onLost(told::incrementAndGet);
                memory.revoke("k");
            }
            ServerProcess.waitUntil("every onLost task has run", () -> told.get() == 1100);
            AtomicInteger later = new AtomicInteger();
            ServerProcess.waitUntil(
                    "the oldest event is overdue",
                    () -> {
                        locks.get("later").acquire();
                        memory.revoke("later");
                        later.incrementAndGet();
                        return warnings.count("lock events were dropped: ") > 0;
                    });
            gate.complete(null);
            for (int number = 0; number < 1024; number++) {
                assertEquals("k LOST", recorder.events.poll(60, TimeUnit.SECONDS));
            }
            ServerProcess.waitUntil(
                    "new events are kept again",
                    () -> {
                        locks.get("last").acquire();
                        memory.revoke("last");
                        return recorder.events.contains("last LOST");
                    });
            assertTrue(recorder.events.stream().filter("later LOST"::equals).count() < later.get());
            ServerProcess.waitUntil("all is logged", () -> warnings.count("was lost") >= 1102);
            assertEquals(1, warnings.count("lock events were dropped: "));
        }
    }

    @Test
    void closeWarnsOfEventsThatABlockedListenerHoldsUp() throws Exception {
        locks.addListener(event -> {
            if (event instanceof LockEvent.Hold) {
                gate.join();
            }
        });
        try (Warnings warnings = new Warnings().only()) {
            locks.get("k").acquire();
            memory.revoke("k");
            locks.close();
            assertEquals(1, warnings.count("lock events may be dropped: "));
        }
    }

    private void trace(Tracer tracer) {
        locks.addListener(event -> {
            if (event instanceof LockEvent.Acquisition wait) {
                tracer.spanBuilder("lock wait")
                        .setStartTimestamp(Instant.now().minus(wait.waited()))
                        .setAttribute("lock.key", wait.key())
                        .setAttribute("lock.outcome", wait.outcome().name())
                        .startSpan()
                        .end();
            }
        });
    }

    @Test
    @SuppressWarnings("try")
    void theReadmesListenerMakesEachWaitAChildOfTheRequest() throws Exception {
        String page = Files.readString(Path.of("README.md"));
        String example = page.substring(page.indexOf("locks.addListener(event")).split("```")[0];
        String source =
                Files.readString(Path.of("src/test/java/io/github/redislock/EventsTest.java"));
        assertTrue(source.replaceAll("\\s", "").contains(example.replaceAll("\\s", "")), example);

        InMemorySpanExporter exporter = InMemorySpanExporter.create();
        try (SdkTracerProvider provider =
                SdkTracerProvider.builder()
                        .addSpanProcessor(SimpleSpanProcessor.create(exporter))
                        .build()) {
            trace(provider.get("shop"));
            Span request = provider.get("shop").spanBuilder("request").startSpan();
            memory.occupy("taken");
            try (Scope ignored = request.makeCurrent()) {
                locks.get("a").run(() -> {});
                locks.getMultiLock(List.of("a", "b")).run(() -> {});
                assertFalse(locks.get("taken").tryLock(50, TimeUnit.MILLISECONDS));
            }
            Instant returned = Instant.now();
            List<SpanData> spans = exporter.getFinishedSpanItems();
            assertEquals(4, spans.size());
            for (SpanData span : spans) {
                assertEquals(request.getSpanContext(), span.getParentSpanContext());
            }
            // The span's end is no measure. The SDK takes it from a clock that it sets when the
            // request starts, and that lags by any stall at that moment.
            Instant began = Instant.EPOCH.plusNanos(spans.get(3).getStartEpochNanos());
            Duration waited = Duration.between(began, returned);
            assertTrue(waited.toMillis() >= 45, waited::toString);
        }
    }
}
