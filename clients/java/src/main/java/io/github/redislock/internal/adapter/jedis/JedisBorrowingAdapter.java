package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;

import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.UnifiedJedis;

import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Jedis with a connection provider that the package does not know. Each request borrows through the
 * client.
 */
record JedisBorrowingAdapter(UnifiedJedis jedis, JedisCommands commands)
        implements Adapter, Adapter.Server {
    @Override
    public Key encode(String name) {
        return commands.encode(name);
    }

    @Override
    public boolean takesAnnouncedGrants() {
        return false;
    }

    @Override
    public Server route(Key key) {
        return this;
    }

    @Override
    public Style style() {
        return Style.BORROWING_CALL;
    }

    @Override
    public void send(List<Attempt> attempts) {
        attempts.forEach(
                attempt ->
                        attempt.complete(
                                jedis.executeCommand(commands.build(attempt.request)), null));
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return JedisCommands.isUnanswered(failure);
    }

    @Override
    public void subscribe(Subscription subscription) {
        JedisPubSub listener = JedisCommands.listener(subscription);
        AtomicBoolean isReturned = new AtomicBoolean();
        Runnable unsubscribe =
                () -> {
                    if (listener.isSubscribed() && !isReturned.get()) {
                        listener.unsubscribe();
                    }
                };
        subscription.attach(unsubscribe, () -> true);
        try {
            jedis.subscribe(listener, subscription.channel);
        } finally {
            isReturned.set(true);
        }
    }
}
