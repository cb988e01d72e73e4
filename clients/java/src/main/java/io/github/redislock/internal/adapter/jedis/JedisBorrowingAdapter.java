package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;

import redis.clients.jedis.UnifiedJedis;

import java.util.List;

/**
 * Jedis with a connection provider that the package does not know. Each request borrows through the
 * client.
 */
final class JedisBorrowingAdapter implements Adapter, Adapter.Server {
    private final UnifiedJedis jedis;
    private final JedisCommands commands;

    JedisBorrowingAdapter(UnifiedJedis jedis, JedisCommands commands) {
        this.jedis = jedis;
        this.commands = commands;
    }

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
        JedisListener listener = new JedisListener(subscription);
        subscription.attach(listener::end, () -> true);
        try {
            jedis.subscribe(listener, subscription.channel);
        } finally {
            listener.detach();
        }
    }
}
