package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Subscription;

import redis.clients.jedis.JedisPubSub;

/**
 * Receives the messages of one subscription from Jedis. Other threads may write to the subscribed
 * connection only while they hold this object's monitor.
 */
final class JedisListener extends JedisPubSub {
    private final Subscription subscription;
    private boolean isEnding;

    JedisListener(Subscription subscription) {
        this.subscription = subscription;
    }

    /**
     * Sends {@code UNSUBSCRIBE} at most once. Jedis returns a borrowed connection to its pool after
     * the first reply, so the pool's next user would read the reply to a second one.
     */
    synchronized void end() {
        if (isSubscribed() && !isEnding) {
            isEnding = true;
            unsubscribe();
        }
    }

    /** Prevents further writes, because the connection no longer belongs to this listener. */
    synchronized void detach() {
        isEnding = true;
    }

    @Override
    public void onSubscribe(String channel, int count) {
        // Closing the socket just before SUBSCRIBE does not stop Jedis, which reconnects. A
        // subscription that is already closed must therefore unsubscribe here.
        if (subscription.isClosed()) {
            end();
        } else if (subscription.isConfirmed()) {
            subscription.heard();
        } else {
            subscription.confirm();
        }
    }

    /**
     * Takes this object's monitor, to wait until {@link #end} has returned on the other thread.
     * That thread may still be using the connection's output buffer when the reply to {@code
     * UNSUBSCRIBE} arrives.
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
