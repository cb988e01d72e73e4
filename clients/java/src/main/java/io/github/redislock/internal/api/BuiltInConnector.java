package io.github.redislock.internal.api;

import io.github.redislock.RedisConnector;
import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.CustomAdapter;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.Transport;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * A connector of this package. {@code RedisLocks} uses its transport directly; the public methods
 * serve applications that wrap it in a connector of their own.
 */
public abstract class BuiltInConnector implements RedisConnector {
    private final Transport transport;
    private final Set<Subscription> subscriptions = ConcurrentHashMap.newKeySet();

    protected BuiltInConnector(Adapter adapter) {
        transport = new Transport(adapter, Scheduler.SYSTEM);
        // The first owner reads random bytes and the name of the host, which no event loop may do.
        ThreadHolds.newOwner("");
    }

    /** Returns the transport of a connector of this package, or a new one for any other. */
    public static Transport transportOf(RedisConnector connector) {
        return connector instanceof BuiltInConnector builtIn
                ? builtIn.transport
                : new Transport(new CustomAdapter(connector), Scheduler.SYSTEM);
    }

    @Override
    public CompletableFuture<Long> send(
            String command, String key, String owner, Object... arguments) {
        Request.Priority priority =
                command.equals("LOCK.RENEW")
                        ? Request.Priority.RENEWAL
                        : Request.Priority.ACQUISITION;
        Request request =
                new Request(
                        priority,
                        command,
                        transport.adapter.encode(key),
                        Stream.concat(Stream.of(owner), Stream.of(arguments)).toList());
        CompletableFuture<Long> reply = new CompletableFuture<>();
        transport.keepConnectedUntil(reply);
        Attempt attempt = transport.send(request, Caller.NONE);
        attempt.reply.whenComplete(
                (value, failure) -> {
                    if (failure == null && (value == null || value instanceof Long)) {
                        reply.complete((Long) value);
                    } else {
                        reply.completeExceptionally(
                                failure == null ? Errors.unexpectedReply() : failure);
                    }
                });
        reply.whenComplete((value, failure) -> attempt.reply.cancel(false));
        return reply;
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return transport.isUnanswered(failure);
    }

    @Override
    public void subscribe(String channel, Runnable onSubscribed, Consumer<String> onMessage) {
        Subscription subscription =
                new Subscription(transport.scheduler, channel, onSubscribed, onMessage);
        subscriptions.add(subscription);
        try {
            transport.adapter.subscribe(subscription);
        } catch (RuntimeException | LinkageError failure) {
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
