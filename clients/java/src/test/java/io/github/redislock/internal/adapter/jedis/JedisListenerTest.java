package io.github.redislock.internal.adapter.jedis;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.redislock.FakeSocket;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.runtime.Scheduler;

import org.junit.jupiter.api.Test;

import redis.clients.jedis.Connection;

import java.util.ArrayList;
import java.util.List;

class JedisListenerTest {
    /**
     * The reply to a second {@code UNSUBSCRIBE} would stay unread in a connection that returns to
     * the application's pool.
     */
    @Test
    void aSubscriptionThatClosesAtItsConfirmationUnsubscribesOnce() {
        Subscription subscription =
                new Subscription(Scheduler.SYSTEM, "c", () -> {}, message -> {});
        JedisListener listener = new JedisListener(subscription);
        List<String> sent = new ArrayList<>();
        FakeSocket socket =
                new FakeSocket() {
                    @Override
                    protected void onRequest(List<String> words) {
                        sent.add(words.get(0));
                    }

                    @Override
                    protected String nextReply(int timeoutMillis) {
                        if (sent.size() == 1) {
                            return "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n";
                        }
                        // Simulate the closing thread, which calls end() only after the listener
                        // has unsubscribed.
                        listener.end();
                        return "*3\r\n$11\r\nunsubscribe\r\n$1\r\nc\r\n:0\r\n";
                    }
                };

        subscription.close();
        listener.proceed(new Connection(() -> socket), "c");
        assertEquals(List.of("SUBSCRIBE", "UNSUBSCRIBE"), sent);
    }
}
