package io.github.redislock;

import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;

/**
 * A connector of this package. {@link RedisLocks} uses its transport directly; the public methods
 * serve applications that wrap it in a connector of their own.
 */
abstract class BuiltInConnector implements RedisConnector {
    final Transport transport;

    private final Set<Subscription> subscriptions = ConcurrentHashMap.newKeySet();

    BuiltInConnector(Adapter adapter) {
        transport = new Transport(adapter);
    }

    @Override
    public CompletableFuture<Long> send(
            String command, String key, String owner, Object... arguments) {
        Request.Priority priority =
                command.equals("LOCK.RENEW")
                        ? Request.Priority.RENEWAL
                        : Request.Priority.ACQUISITION;
        Attempt attempt =
                transport.send(
                        new Request(
                                priority,
                                command,
                                transport.adapter.encode(key),
                                owner,
                                List.of(arguments)),
                        Caller.NONE);
        transport.keepConnectedUntil(attempt.reply);
        return attempt.reply;
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return transport.isUnanswered(failure);
    }

    @Override
    public void subscribe(String channel, Runnable onSubscribed, Consumer<String> onMessage) {
        Subscription subscription = new Subscription(channel, onSubscribed, onMessage);
        subscriptions.add(subscription);
        try {
            transport.adapter.subscribe(subscription);
        } catch (RuntimeException failure) {
            subscriptions.remove(subscription);
            if (!subscription.isClosed()) {
                subscription.close();
                throw failure;
            }
        }
    }

    @Override
    public void close() {
        subscriptions.forEach(Subscription::close);
        subscriptions.clear();
        transport.close();
    }
}
