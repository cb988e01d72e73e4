package io.github.redislock;

import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.util.ReflectionUtils;

import java.lang.reflect.Method;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/**
 * Opens a client with the settings of a Spring factory on demand, and delegates to that client's
 * adapter.
 */
abstract class SpringAdapter implements Adapter, Adapter.Server, BlockingConnection.Source {
    record Opened(Adapter adapter, Runnable closeClient) {
        void close() {
            adapter.disconnect();
            closeClient.run();
        }
    }

    private final AtomicReference<Opened> opened = new AtomicReference<>();
    private final AtomicInteger disconnects = new AtomicInteger();
    private final Supplier<Object> state;

    /** Spring Data Redis 2 has this flag in place of a state. */
    private final Supplier<Object> destroyed;

    SpringAdapter(RedisConnectionFactory factory) {
        state = Internals.reader(factory, "state");
        destroyed = Internals.reader(factory, "destroyed");
    }

    /** Connects, and may block. */
    abstract Opened open();

    /**
     * Calls one of the methods by which a factory turns its settings into a client. They are not
     * public.
     */
    static Object call(
            RedisConnectionFactory factory,
            String name,
            List<Class<?>> types,
            Object... arguments) {
        Method method =
                ReflectionUtils.findMethod(
                        factory.getClass(), name, types.toArray(Class<?>[]::new));
        if (method == null) {
            throw unsupported(name);
        }
        ReflectionUtils.makeAccessible(method);
        return ReflectionUtils.invokeMethod(method, factory, arguments);
    }

    static LockException unsupported(String missing) {
        return new LockException(
                "this version of Spring Data Redis is not supported: its factory has no " + missing,
                null);
    }

    boolean isInState(String name) {
        return String.valueOf(state.get()).equals(name);
    }

    @Override
    public Server route(Key key) {
        if (isClosed()) {
            throw new LockException.Closed(null);
        }
        Opened current = opened.get();
        return current == null ? this : current.adapter().route(key);
    }

    @Override
    public Style style() {
        return Style.BLOCKING_PIPELINE;
    }

    /** Sends the requests that arrive before there is a client. */
    @Override
    public void send(List<Attempt> attempts) {
        Adapter adapter = connect();
        attempts.stream()
                .filter(attempt -> !attempt.outcome.isDone())
                .collect(Collectors.groupingBy(attempt -> adapter.route(attempt.request.key())))
                .forEach(Server::send);
    }

    @Override
    public void subscribe(Subscription subscription) {
        connect().subscribe(subscription);
    }

    @Override
    public BlockingConnection openBlocking() {
        if (connect() instanceof BlockingConnection.Source server) {
            return server.openBlocking();
        }
        throw BlockingConnection.unsupported();
    }

    @Override
    public void findPrimary() {
        Opened current = opened.get();
        if (current == null) {
            connect();
        } else {
            current.adapter().findPrimary();
        }
    }

    @Override
    public boolean isReconnecting() {
        Opened current = opened.get();
        return current != null && current.adapter().isReconnecting();
    }

    @Override
    public boolean isClosed() {
        return isInState("DESTROYED") || Boolean.TRUE.equals(destroyed.get());
    }

    @Override
    public boolean staysConnected() {
        return true;
    }

    @Override
    public void disconnect() {
        disconnects.incrementAndGet();
        Opened current = opened.getAndSet(null);
        if (current != null) {
            current.close();
        }
    }

    /**
     * Callers race instead of taking turns, since one may hang on a primary that has been replaced.
     */
    private Adapter connect() {
        Opened current = opened.get();
        if (current != null) {
            return current.adapter();
        }
        int disconnectsBefore = disconnects.get();
        Opened fresh = open();
        Opened winner = opened.compareAndExchange(null, fresh);
        if (winner != null) {
            fresh.close();
            return winner.adapter();
        }
        if (disconnects.get() != disconnectsBefore) {
            disconnect();
        }
        return fresh.adapter();
    }
}
