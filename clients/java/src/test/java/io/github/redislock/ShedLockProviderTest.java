package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.runtime.Log;

import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.Future;

/** A scheduled job runs once, and never nowhere in silence. */
@Timeout(120)
class ShedLockProviderTest {
    private static final String KEY = "job-lock:default:report";

    @AutoClose private final Warnings warnings = new Warnings();
    @AutoClose private final ServerProcess server = new ServerProcess();

    @AutoClose
    private final RedisLocks locks = new RedisLocks(Connections.open("jedis", server.port));

    private final ShedLockProvider provider = new ShedLockProvider(locks);

    ShedLockProviderTest() throws Exception {}

    @Test
    void oneOfTwoHostsRunsTheJobAfterAPauseOfTenSeconds() throws Exception {
        try (RedisLocks other = new RedisLocks(Connections.open("lettuce", server.port))) {
            server.call("CLIENT PAUSE 10000 WRITE");
            Future<Boolean> second =
                    ServerProcess.inThread(
                            () -> new ShedLockProvider(other).lock(job(60, 0)).isPresent());
            assertNotEquals(provider.lock(job(60, 0)).isPresent(), second.get());
        }
    }

    @Test
    void unlockGivesTheThreadBackAndGoesOn() throws Exception {
        SimpleLock lock = provider.lock(job(600, 0)).orElseThrow();
        server.call("CONFIG SET min-replicas-to-write 1");
        lock.unlock();
        warnings.await("is being released in the background: NOREPLICAS");
        server.call("CONFIG SET min-replicas-to-write 0");
        ServerProcess.waitUntil("it is released", () -> server.timeLeft(KEY) == -2);
    }

    @Test
    void aJobThatAnOutageSkipsIsLogged() throws Exception {
        server.call("CONFIG SET min-replicas-to-write 1");
        ShedLockProvider impatient = provider.withFailoverTimeout(Duration.ofSeconds(1));
        assertThrows(RuntimeException.class, () -> impatient.lock(job(60, 0)));
        warnings.await("its job is skipped");
    }

    @Test
    void aJobFailsIfAQuietTimeOutlastsItsFailoverTimeout() throws Exception {
        beginQuietTime();
        ShedLockProvider impatient = provider.withFailoverTimeout(Duration.ofSeconds(1));
        String message =
                assertThrows(RuntimeException.class, () -> impatient.lock(job(60, 0))).getMessage();
        assertTrue(message.startsWith("QUIET "), message);
        warnings.await("its job is skipped: QUIET");
    }

    @Test
    void aJobRunsIfAQuietTimeEndsWithinItsFailoverTimeout() throws Exception {
        beginQuietTime();
        Future<Boolean> runs = ServerProcess.inThread(() -> provider.lock(job(60, 0)).isPresent());
        ServerProcess.waitUntil(
                "it is refused", () -> server.call("INFO errorstats").contains("errorstat_QUIET"));
        server.call("LOCK.QUIET END");
        assertTrue(runs.get());
    }

    private void beginQuietTime() throws Exception {
        server.call("CONFIG SET lock.max-ttl 600000");
        server.call("REPLICAOF " + ServerProcess.HOST + " " + ServerProcess.freePort());
        server.call("REPLICAOF NO ONE");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aLeaseAboveTheLimitIsShortenedWithOneWarning(boolean isQuorum) throws Exception {
        server.call("CONFIG SET lock." + (isQuorum ? "quorum-max-ttl" : "max-ttl") + " 20000");
        try (ServerProcess coordinator = server.startCoordinator();
                RedisLocks quorum =
                        RedisLocks.quorum(List.of(Connections.open("jedis", coordinator.port)))) {
            ShedLockProvider limited = isQuorum ? new ShedLockProvider(quorum) : provider;
            for (int run = 0; run < 2; run++) {
                SimpleLock lock = limited.lock(job(600, 0)).orElseThrow();
                assertEquals(15_000, server.timeLeft(KEY), 5000);
                lock.unlock();
            }
            // Warnings are written in order.
            Log.warn("test", "end");
            warnings.await("test: end");
            assertEquals(1, warnings.count("a longer outage can start a second run"));
        }
    }

    @Test
    void anExtensionFollowsTheLimitButAMinimumHoldAboveItIsRefused() throws Exception {
        server.call("CONFIG SET lock.max-ttl 20000");
        assertRefused(() -> provider.lock(job(600, 21)));
        SimpleLock lock =
                provider.lock(job(10, 0))
                        .orElseThrow()
                        .extend(Duration.ofHours(1), Duration.ofSeconds(20))
                        .orElseThrow();
        assertTrue(server.timeLeft(KEY) > 10_000);
        assertRefused(() -> lock.extend(Duration.ofHours(1), Duration.ofSeconds(21)));
    }

    private static void assertRefused(Runnable call) {
        assertTrue(
                assertThrows(RuntimeException.class, call::run)
                        .getMessage()
                        .contains("lock.max-ttl"));
    }

    private static LockConfiguration job(long atMostSeconds, long atLeastSeconds) {
        return new LockConfiguration(
                Instant.now(),
                "report",
                Duration.ofSeconds(atMostSeconds),
                Duration.ofSeconds(atLeastSeconds));
    }
}
