package io.github.redislock;

import static io.github.redislock.ServerProcess.inThread;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import java.io.IOException;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Checks that no request receives another request's reply when several threads share the Jedis
 * connections.
 */
@Timeout(120)
class JedisSharingTest {
    private static final Key KEY = new Key("k", new byte[] {'k'});

    /**
     * A socket that answers each renewal with the renewal's token. It answers immediately, so that
     * the threads contend often.
     */
    private static final class Echo extends FakeSocket {
        private final Queue<String> replies = new ConcurrentLinkedQueue<>();

        @Override
        protected void onRequest(List<String> words) {
            replies.add(":" + words.get(words.size() - 1) + "\r\n");
        }

        @Override
        protected String nextReply(int timeoutMillis) throws IOException {
            if (timeoutMillis < 100 && ThreadLocalRandom.current().nextInt(50) == 0) {
                throw new SocketTimeoutException();
            }
            return replies.remove();
        }
    }

    @Test
    void callersAndWorkersNeverShareAConnection() throws Exception {
        AtomicInteger opened = new AtomicInteger();
        Adapter.Server server =
                FakeSocket.adapterOver(
                                () -> {
                                    opened.incrementAndGet();
                                    return new Echo();
                                })
                        .route(KEY);
        AtomicLong tokens = new AtomicLong();
        List<Future<?>> threads = new ArrayList<>();
        for (boolean isCaller : List.of(true, true, false, false)) {
            threads.add(
                    inThread(() -> {
                        for (int round = 0; round < 30_000; round++) {
                            long token = tokens.incrementAndGet();
                            Attempt attempt = renewal(token);
                            if (isCaller) {
                                server.sendDirect(attempt).ifPresent(Runnable::run);
                            } else {
                                server.send(List.of(attempt));
                            }
                            assertEquals(token, attempt.outcome.getNow(null));
                        }
                        return null;
                    }));
        }
        for (Future<?> thread : threads) {
            thread.get();
        }
        assertTrue(opened.get() <= threads.size(), "connections broke: " + opened);
    }

    @Test
    void aConnectionThatWasOpeningAtALookupOfThePrimaryIsNotKept() {
        List<Socket> opened = new ArrayList<>();
        AtomicReference<Adapter> adapter = new AtomicReference<>();
        adapter.set(
                FakeSocket.adapterOver(() -> {
                    opened.add(new Echo());
                    adapter.get().findPrimary();
                    return opened.get(0);
                }));

        adapter.get().route(KEY).send(List.of(renewal(1)));
        assertTrue(opened.get(0).isClosed());
    }

    private static Attempt renewal(long token) {
        return new Attempt(Request.renew(KEY, "o", token, 1), Scheduler.SYSTEM);
    }
}
