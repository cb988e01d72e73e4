package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

import reactor.blockhound.BlockHound;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Stream;

/**
 * Checks with BlockHound that the package never blocks an event loop. It runs in a new JVM, so that
 * the initialization during the first requests is checked too.
 */
@Timeout(180)
class BlockHoundTest {
    @Test
    void noRequestBlocksAThreadThatMustNot(@TempDir Path folder) throws Exception {
        Path output = folder.resolve("output");
        try (ServerProcess server = new ServerProcess();
                ServerProcess coordinator = server.startCoordinator()) {
            Process process =
                    new ProcessBuilder(
                                    Path.of(System.getProperty("java.home"), "bin/java").toString(),
                                    "-XX:TieredStopAtLevel=1",
                                    "-XX:+UseSerialGC",
                                    "-XX:+AllowRedefinitionToAddDeleteMethods",
                                    // Without these two flags, BlockHound attaches from a third
                                    // process, which gives up after ten seconds.
                                    "-XX:+StartAttachListener",
                                    "-Djdk.attach.allowAttachSelf=true",
                                    "-cp",
                                    System.getProperty("java.class.path"),
                                    Requests.class.getName(),
                                    String.valueOf(server.port),
                                    String.valueOf(coordinator.port))
                            .redirectErrorStream(true)
                            .redirectOutput(output.toFile())
                            .start();
            try {
                int status = process.waitFor();
                assertEquals(0, status, Files.readString(output));
            } finally {
                process.destroyForcibly();
            }
        }
    }

    static final class Requests {
        private static final String JDK = "(java|jdk|sun)\\..*";
        private static final Queue<Throwable> FINDINGS = new ConcurrentLinkedQueue<>();

        private Requests() {}

        public static void main(String[] ports) {
            BlockHound.install(
                    builder -> builder.blockingMethodCallback(method -> note(method.toString())));
            int status = 1;
            try {
                RedisLocks locks = new RedisLocks(Connections.open("lettuce", port(ports[0])));
                useInEveryWay(locks, "first");
                // BlockHound reports this listener if it ever runs on an event loop.
                locks.addListener(event -> LockSupport.parkNanos(1));
                useInEveryWay(locks, "with a listener");
                useManyAtOnce(new ReactorLocks(locks));
                useInEveryWay(
                        new RedisLocks(Connections.open("jedis", port(ports[0]))), "with Jedis");
                useInEveryWay(
                        RedisLocks.quorum(List.of(Connections.open("lettuce", port(ports[1])))),
                        "over a quorum");
                FINDINGS.forEach(Throwable::printStackTrace);
                boolean isClean = FINDINGS.isEmpty();

                // Verify that the check works: BlockHound must report this blocking call.
                FINDINGS.clear();
                onEventLoop(Mono.fromRunnable(() -> LockSupport.parkNanos(1))).block();
                status = isClean && !FINDINGS.isEmpty() ? 0 : 1;
            } catch (RuntimeException | Error failure) { // NOPMD: halt() would hide it
                failure.printStackTrace();
            } finally {
                Runtime.getRuntime().halt(status);
            }
        }

        private static void useInEveryWay(RedisLocks locks, String key) {
            ReactorLocks reactor = new ReactorLocks(locks);
            Mono<Long> brief = Mono.delay(Duration.ofMillis(20));
            onEventLoop(reactor.mono(key, held -> brief.map(tick -> held.token()))).block();
            onEventLoop(reactor.mono(key, held -> brief).repeat(1).then()).block();
            onEventLoop(Flux.range(0, 3).flatMap(waiter -> reactor.mono(key, held -> brief)).then())
                    .block();
            for (ReactorLocks each : List.of(reactor, reactor.withFinishOnCancel())) {
                Mono<Long> failing = brief.repeat(4).then(Mono.error(new ArithmeticException()));
                Mono<Long> cancelled = each.mono(key, held -> failing).take(Duration.ofMillis(50));
                onEventLoop(cancelled).onErrorComplete(ArithmeticException.class).block();
            }
            Mono<Boolean> evict =
                    Mono.fromCallable(
                            () -> locks.forceRelease(locks.inspect(key).holders().get(0)));
            onEventLoop(
                            reactor.mono(key, held -> evict.then(brief))
                                    .onErrorResume(LockException.Lost.class, lost -> Mono.empty()))
                    .block();
        }

        private static void useManyAtOnce(ReactorLocks reactor) {
            Flux.range(0, 1000)
                    .flatMap(
                            number -> onEventLoop(reactor.mono("k" + number, held -> Mono.empty())))
                    .blockLast();
        }

        private static <T> Mono<T> onEventLoop(Mono<T> request) {
            return request.subscribeOn(Schedulers.parallel());
        }

        private static int port(String text) {
            return Integer.parseInt(text);
        }

        private static void note(String method) {
            Throwable finding = new AssertionError(method);
            List<String> callers =
                    Stream.of(finding.getStackTrace())
                            .map(StackTraceElement::getClassName)
                            .dropWhile(name -> !name.matches(JDK))
                            .toList();
            // Other libraries briefly contend for their own mutexes. Report a mutex only if this
            // package takes it directly.
            boolean isMutex = callers.contains(ReentrantLock.class.getName());
            if (callers.stream()
                    .filter(name -> !name.matches(JDK))
                    .limit(isMutex ? 1 : callers.size())
                    .anyMatch(name -> name.startsWith("io.github.redislock."))) {
                FINDINGS.add(finding);
            }
        }
    }
}
