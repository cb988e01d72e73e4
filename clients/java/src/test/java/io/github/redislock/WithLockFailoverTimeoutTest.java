package io.github.redislock;

import static io.github.redislock.ServerProcess.inThread;
import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import io.lettuce.core.RedisClient;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/**
 * Tests the {@code failoverTimeout} of {@code @WithLock} on a server that stalls. Runs with every
 * tested version of Spring.
 */
@Timeout(120)
class WithLockFailoverTimeoutTest {
    private static final String STALL = "CLIENT PAUSE 600000 WRITE";

    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();
    private ServerProcess server;
    private RedisClient client;
    private Orders orders;

    static class Orders {
        @WithLock(value = "default", waitAtMost = "0")
        public void askOnceByDefault() {
            fail("the method ran during the stall");
        }

        @WithLock(value = "a", waitAtMost = "0", failoverTimeout = "2m")
        public Set<String> askOnce() {
            return CurrentLock.tokens().keySet();
        }

        @WithLock(
                value = {"b", "c"},
                waitAtMost = "0",
                failoverTimeout = "${patience:PT2M}")
        public Set<String> askOnceForSeveral() {
            return CurrentLock.tokens().keySet();
        }

        @WithLock(value = "default", ttl = "10m")
        public Object holdByDefault(Callable<?> work) throws Exception {
            return work.call();
        }

        @WithLock(value = "a", ttl = "10m", failoverTimeout = "1s")
        public Object hold(Callable<?> work) throws Exception {
            return work.call();
        }

        @WithLock(
                value = {"b", "c"},
                ttl = "10m",
                failoverTimeout = "1s")
        public Object holdSeveral(Callable<?> work) throws Exception {
            return work.call();
        }
    }

    @BeforeEach
    void start() throws Exception {
        server = new ServerProcess();
        client = RedisClient.create("redis://" + ServerProcess.HOST + ":" + server.port);
        context.registerBean(
                RedisLocks.class,
                () ->
                        new RedisLocks(
                                new LettuceConnector(client.connect(), client::connectPubSub)));
        context.register(WithLockAutoConfiguration.class, Orders.class);
        context.refresh();
        orders = context.getBean(Orders.class);
    }

    @AfterEach
    void stop() throws Exception {
        server.call("CLIENT UNPAUSE");
        context.close();
        client.shutdown();
        server.close();
    }

    @Test
    void acquiringOneKeyOutlastsAStallThatFailsTheDefault() throws Exception {
        assertEquals(Set.of("a"), callThroughAStall(orders::askOnce));
    }

    @Test
    void acquiringSeveralKeysOutlastsAStallThatFailsTheDefault() throws Exception {
        assertEquals(Set.of("b", "c"), callThroughAStall(orders::askOnceForSeveral));
    }

    @Test
    void releasingOneKeyFailsAfterTheTimeoutAndEndsInTheBackground() throws Exception {
        assertOnlyTheDefaultReleaseOutlastsAStall(orders::hold);
    }

    @Test
    void releasingSeveralKeysFailsAfterTheTimeoutAndEndsInTheBackground() throws Exception {
        assertOnlyTheDefaultReleaseOutlastsAStall(orders::holdSeveral);
    }

    /** Ends the stall when two later calls with the default timeout have failed in turn. */
    private <T> T callThroughAStall(Callable<T> method) throws Exception {
        server.call(STALL);
        Future<T> call = inThread(method);
        waitUntil("the request stalls", () -> server.info("blocked_clients") > 0);
        assertTimesOut(orders::askOnceByDefault);
        assertTimesOut(orders::askOnceByDefault);
        assertFalse(call.isDone());
        server.call("CLIENT UNPAUSE");
        return call.get();
    }

    private interface LockedCall {
        Object run(Callable<?> work) throws Exception;
    }

    private void assertOnlyTheDefaultReleaseOutlastsAStall(LockedCall method) throws Exception {
        CompletableFuture<String> result = new CompletableFuture<>();
        Future<?> byDefault = inThread(() -> orders.holdByDefault(result::get));
        waitUntil("the default call holds its lock", () -> result.getNumberOfDependents() > 0);
        Callable<?> stallBothReleases =
                () -> {
                    server.call(STALL);
                    result.complete("done");
                    waitUntil("a release stalls", () -> server.info("blocked_clients") > 0);
                    return null;
                };
        assertTimesOut(() -> method.run(stallBothReleases));
        assertTrue(result.isDone(), "the method did not run");
        assertFalse(byDefault.isDone());
        server.call("CLIENT UNPAUSE");
        assertEquals("done", byDefault.get());
        waitUntil("all keys are free", () -> server.call("DBSIZE").equals(":0"));
    }

    private static void assertTimesOut(Executable call) {
        String message = assertThrows(RuntimeException.class, call).getMessage();
        assertTrue(message.matches(".*no (reply|answer) from the server.*"), message);
    }
}
