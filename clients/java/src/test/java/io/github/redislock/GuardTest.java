package io.github.redislock;

import static io.github.redislock.ServerProcess.waitUntil;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Transport;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

import java.net.SocketTimeoutException;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;

/** Guarded writes after a restart of the server. */
@Timeout(120)
class GuardTest {
    private static final List<String> COUNTER = List.of("n");

    private final AtomicInteger releases = new AtomicInteger();

    /** A server that still has the lock, but may have lost its guarded writes. */
    private final class Restarted extends FakeSocket {
        private final Queue<String> replies = new ConcurrentLinkedQueue<>();

        @Override
        protected void onRequest(List<String> words) {
            String command = words.getFirst();
            if (command.equals("LOCK.RELEASE")) {
                releases.incrementAndGet();
            }
            replies.add(command.equals("LOCK.GUARD") ? "-RESTARTED any words\r\n" : ":1\r\n");
        }

        @Override
        protected String nextReply(int timeoutMillis) throws SocketTimeoutException {
            if (replies.isEmpty()) {
                throw new SocketTimeoutException();
            }
            return replies.remove();
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void jedisChecksAnIdleConnectionAndReplacesOnlyAClosedOne(boolean isClosed) throws Exception {
        try (ServerProcess server = new ServerProcess();
                RedisLocks locks = new RedisLocks(Connections.open("jedis", server.port));
                LockHandle held = locks.get("k").acquire()) {
            assertEquals(1L, held.guard("INCR", COUNTER));
            if (isClosed) {
                server.call("CLIENT KILL TYPE normal");
            }
            long before = server.info("total_connections_received");
            // Only a connection that has been idle for a moment is checked.
            Thread.sleep(100);
            assertEquals(2L, held.guard("INCR", COUNTER));
            // INFO has a connection of its own.
            assertEquals(isClosed ? 2 : 1, server.info("total_connections_received") - before);
        }
    }

    @Test
    void restartedIsALossAndUnlockStillReleases() throws Exception {
        try (RedisLocks locks = locksOnRestartedServer()) {
            RedisLock lock = locks.get("k");
            assertLostByRestart(() -> lock.run(() -> lock.guard("INCR", COUNTER)));
            waitUntil("it is released", () -> releases.get() == 1);
        }
    }

    @Test
    void restartedIsALossAndAHandleStillReleases() throws Exception {
        try (RedisLocks locks = locksOnRestartedServer()) {
            LockHandle held = locks.get("k").acquire(); // NOPMD: an assertion closes it
            assertLostByRestart(() -> held.guard("INCR", COUNTER));
            assertFalse(held.isHeld());
            assertEquals(0, releases.get());
            assertLostByRestart(held::close);
            waitUntil("it is released", () -> releases.get() == 1);
        }
    }

    @Test
    void isHeldByCurrentThreadReleasesInPlaceOfUnlock() throws Exception {
        try (RedisLocks locks = locksOnRestartedServer()) {
            RedisLock lock = locks.get("k");
            lock.lock();
            assertLostByRestart(() -> lock.guard("INCR", COUNTER));
            assertFalse(lock.isHeldByCurrentThread());
            waitUntil("it is released", () -> releases.get() == 1);
        }
    }

    private RedisLocks locksOnRestartedServer() {
        Transport transport =
                new Transport(FakeSocket.adapterOver(Restarted::new), Scheduler.SYSTEM);
        return Sessions.locksOn(new ServerSession(transport));
    }

    private static void assertLostByRestart(Executable call) {
        assertEquals(
                "the lock k was lost: the server has restarted, and may have lost its guarded"
                        + " writes",
                assertThrows(LockException.Lost.class, call).getMessage());
    }
}
