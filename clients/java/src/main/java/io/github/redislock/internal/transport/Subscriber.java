package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.runtime.Scheduler;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;

/**
 * Keeps one subscription up while anybody waits, and hands each notification to the request that it
 * names.
 */
public final class Subscriber {
    /** Covers a first connection with its handshakes, which takes several round trips. */
    private static final long SUBSCRIBE_TIMEOUT = 3 * Protocol.ATTEMPT_TIMEOUT;

    /** Bounds the threads that hang in connecting to a silent server. */
    private static final int MAX_CALLS = 12;

    private final String plainChannel = "redis-lock:" + Protocol.randomId();
    private final String channel;
    private final Transport transport;
    private final Scheduler scheduler;
    private final Map<String, Consumer<String>> listeners = new ConcurrentHashMap<>();
    private final Set<String> waiters = ConcurrentHashMap.newKeySet();
    private final Semaphore calls = new Semaphore(MAX_CALLS);

    private volatile Subscription current;
    private volatile long lastMessage;
    private volatile long lastWait;
    private long notBefore;
    private int retries;
    private int recoveries;
    private volatile boolean isRefused;
    private boolean isTicking;
    private volatile boolean isClosed;

    Subscriber(Transport transport) {
        this.transport = transport;
        scheduler = transport.scheduler;
        lastMessage = scheduler.now();
        notBefore = lastMessage;
        channel = transport.adapter.takesAnnouncedGrants() ? plainChannel + "+grant" : plainChannel;
    }

    /** Returns whether the last attempt to subscribe failed, so that waiters have to poll. */
    public boolean isRefused() {
        return isRefused;
    }

    /** A waiter that polls must not opt in: it would not hear that the server has cut its place. */
    public String channelToNotify() {
        return isRefused ? plainChannel : channel;
    }

    public boolean isClosed() {
        return isClosed;
    }

    public boolean isActive() {
        return current != null;
    }

    /**
     * Passes the listener, which must not block, each notification that names the id, and an empty
     * one when notifications may have been lost.
     */
    public void listen(String id, Consumer<String> listener) {
        listeners.put(id, listener);
    }

    /** Notes that the request has a place in a queue, and so needs the subscription. */
    public synchronized void startWaiting(String id) {
        waiters.add(id);
        subscribeIfNeeded();
        if (!isTicking) {
            isTicking = true;
            scheduler.after(Scheduler.TICK, this::tick);
        }
    }

    /**
     * Forgets a request that got its lock. A wait that ends without any message hints at a dead
     * subscription, where the adapter cannot ping.
     */
    public void granted(String id) {
        if (forget(id) && scheduler.isPast(lastMessage + Protocol.IDLE_TIME)) {
            lastMessage = scheduler.now();
            unsubscribe();
        }
    }

    /** Returns whether the request was waiting. */
    public boolean forget(String id) {
        listeners.remove(id);
        boolean wasWaiting = waiters.remove(id);
        if (wasWaiting) {
            lastWait = scheduler.now();
        }
        return wasWaiting;
    }

    public synchronized CompletableFuture<Void> close() {
        isClosed = true;
        Subscription last = current;
        current = null;
        return last == null ? CompletableFuture.completedFuture(null) : last.close();
    }

    private synchronized void subscribeIfNeeded() {
        boolean isNeeded =
                current == null && !waiters.isEmpty() && !isClosed && !transport.adapter.isClosed();
        if (isNeeded && scheduler.isPast(notBefore) && calls.tryAcquire()) {
            Subscription subscription =
                    new Subscription(scheduler, channel, this::onSubscribed, this::onMessage);
            current = subscription;
            lastMessage = subscription.startedAt;
            recoveries = transport.lookup.recoveries();
            scheduler.execute(() -> subscribe(subscription));
        }
    }

    private void subscribe(Subscription subscription) {
        try {
            transport.adapter.subscribe(subscription);
        } catch (Exception | LinkageError failure) {
            onFailure(subscription, failure);
        } finally {
            calls.release();
        }
    }

    private void onSubscribed() {
        synchronized (this) {
            isRefused = false;
        }
        lastMessage = scheduler.now();
        wakeAll();
    }

    private void onMessage(String message) {
        lastMessage = scheduler.now();
        Consumer<String> listener = listeners.get(message.split(" ", 2)[0]);
        if (listener != null) {
            listener.accept(message);
        }
    }

    private synchronized void onFailure(Subscription subscription, Throwable failure) {
        subscription.close();
        if (subscription != current) {
            return;
        }
        current = null;
        if (!subscription.isConfirmed() && !isRefused) {
            isRefused = true;
            scheduler.after(0, this::wakeAll);
            Log.warn("cannot subscribe, falling back to polling", Errors.describe(failure));
        }
        // A connection that is cut right after each confirmation keeps backing off.
        if (subscription.isConfirmed()
                && scheduler.isPast(subscription.startedAt + Protocol.LONGEST_BACKOFF)) {
            retries = 0;
        }
        long pause =
                Errors.isRefusal(failure)
                        ? Protocol.REFUSED_SUBSCRIPTION_PAUSE
                        : Protocol.backoff(retries++);
        notBefore = scheduler.now() + pause;
        if (pause < Scheduler.TICK) {
            scheduler.after(pause, this::subscribeIfNeeded);
        }
    }

    private void tick() {
        boolean isClientClosed = transport.adapter.isClosed();
        if (isClientClosed) {
            // Their next request tells the waiters.
            wakeAll();
        }
        synchronized (this) {
            if (isClosed
                    || isClientClosed
                    || (waiters.isEmpty() && scheduler.isPast(lastWait + Protocol.IDLE_TIME))) {
                isTicking = false;
                unsubscribe();
                return;
            }
            scheduler.after(Scheduler.TICK, this::tick);
            if (current != null && transport.adapter.canResubscribe()) {
                check(current);
            }
            subscribeIfNeeded();
        }
    }

    private void check(Subscription subscription) {
        if (!subscription.isConfirmed()) {
            if (scheduler.isPast(subscription.startedAt + SUBSCRIBE_TIMEOUT)) {
                onFailure(subscription, new TimeoutException("no reply to SUBSCRIBE"));
            }
        } else if (!subscription.isUsable()
                || recoveries != transport.lookup.recoveries()
                || (!waiters.isEmpty() && subscription.checkSilence())) {
            unsubscribe();
        }
    }

    private synchronized void unsubscribe() {
        if (current != null && transport.adapter.canResubscribe()) {
            current.close();
            current = null;
        }
    }

    private void wakeAll() {
        listeners.values().forEach(listener -> listener.accept(""));
    }
}
