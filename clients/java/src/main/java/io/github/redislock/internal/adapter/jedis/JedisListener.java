package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Subscription;

import redis.clients.jedis.JedisPubSub;

/**
 * Reads one subscription. Other threads write to its connection only while they hold this object's
 * monitor.
 */
final class JedisListener extends JedisPubSub {
    private final Subscription subscription;
    private boolean isEnding;

    JedisListener(Subscription subscription) {
        this.subscription = subscription;
    }

    /**
     * Unsubscribes once. Jedis returns a borrowed connection after the first reply, and would give
     * a second one to the pool's next request.
     */
    synchronized void end() {
        if (isSubscribed() && !isEnding) {
            isEnding = true;
            unsubscribe();
        }
    }

    /** Notes that the connection is no longer this listener's. */
    synchronized void detach() {
        isEnding = true;
    }

    @Override
    public void onSubscribe(String channel, int count) {
        // Jedis reopens a connection that was closed just before it subscribed.
        if (subscription.isClosed()) {
            end();
        } else if (subscription.isConfirmed()) {
            subscription.heard();
        } else {
            subscription.confirm();
        }
    }

    /**
     * Waits for the thread that has unsubscribed, which may not have left the output buffer yet.
     */
    @Override
    public void onUnsubscribe(String channel, int count) {
        detach();
    }

    @Override
    public void onMessage(String channel, String message) {
        subscription.onMessage.accept(message);
    }
}
