package io.github.redislock.internal.adapter.memory;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.adapter.memory.LockTable.Ask;
import io.github.redislock.internal.adapter.memory.LockTable.Hold;
import io.github.redislock.internal.adapter.memory.LockTable.Place;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import java.io.UncheckedIOException;
import java.net.ConnectException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.LongFunction;

/** Answers the package's requests from a {@link LockTable}, and publishes its notifications. */
public final class MemoryAdapter implements Adapter, Adapter.Server {
    /** How often expired leases are handed over while anybody waits. */
    private static final long TICK = TimeUnit.MILLISECONDS.toNanos(10);

    private final Scheduler scheduler = Scheduler.SYSTEM;
    private final Set<Subscription> subscriptions = ConcurrentHashMap.newKeySet();

    /** Calls into the package, which are put off until the mutex is free. */
    private final List<Runnable> notices = new ArrayList<>();

    private final LockTable table = new LockTable(place -> notices.add(() -> publish(place)));
    private volatile boolean isReachable = true;
    private boolean isTicking;

    public void occupy(String key) {
        if (!withTable(now -> table.occupy(key, now))) {
            throw new IllegalStateException("cannot occupy " + key + ": it is held");
        }
    }

    public void revoke(String key) {
        List<Hold> ended =
                withTable(
                        now -> {
                            List<Hold> holds = table.revoke(key, now);
                            // The holders are told before the next waiter.
                            holds.forEach(hold -> notices.addAll(0, hold.onRevoked));
                            return holds;
                        });
        if (ended.isEmpty()) {
            throw new IllegalStateException("cannot revoke " + key + ": nobody holds it");
        }
    }

    public void setReachable(boolean reachable) {
        // Waits for a request that is being answered.
        synchronized (this) {
            isReachable = reachable;
        }
        if (reachable) {
            // Waiters then ask for what they may have missed.
            subscriptions.forEach(Subscription::confirm);
        }
    }

    public List<String> heldKeys() {
        return withTable(table::heldKeys).stream().sorted(Key.BYTE_ORDER).toList();
    }

    @Override
    public void onRevoked(Key key, long token, Runnable listener) {
        withTable(
                now ->
                        table.holders(key.name(), now).stream()
                                .filter(hold -> hold.token == token)
                                .map(hold -> hold.onRevoked)
                                .findAny()
                                .orElse(notices)
                                .add(listener));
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
        return Style.NON_BLOCKING;
    }

    @Override
    public void send(List<Attempt> attempts) {
        for (Attempt attempt : attempts) {
            try {
                attempt.complete(withTable(now -> answer(attempt.request, now)), null);
            } catch (RuntimeException error) {
                attempt.fail(error);
            }
        }
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return failure instanceof UncheckedIOException;
    }

    @Override
    public void subscribe(Subscription subscription) {
        subscriptions.add(subscription);
        subscription.attach(() -> subscriptions.remove(subscription), () -> true);
        subscription.confirm();
    }

    private <T> T withTable(LongFunction<T> operation) {
        List<Runnable> due = new ArrayList<>();
        try {
            synchronized (this) {
                try {
                    return operation.apply(scheduler.now());
                } finally {
                    due.addAll(notices);
                    notices.clear();
                }
            }
        } finally {
            due.forEach(Runnable::run);
        }
    }

    private void publish(Place place) {
        for (Subscription subscription : subscriptions) {
            if (isReachable && subscription.channel.equals(place.channel())) {
                subscription.onMessage.accept(place.ask().id());
            }
        }
    }

    private Object answer(Request request, long now) {
        if (!isReachable) {
            throw new UncheckedIOException(
                    "the MemoryServer is unreachable", new ConnectException("Connection refused"));
        }
        String key = request.key().name();
        Arguments words = new Arguments(request);
        return switch (request.command()) {
            case "LOCK.ACQUIRE" -> acquire(key, words, now);
            case "LOCK.RENEW" ->
                    table.setLease(key, words.owner(), words.token(), words.ttl(), now);
            case "LOCK.RELEASE" -> table.setLease(key, words.owner(), words.token(), 0, now);
            case "LOCK.INFO" -> info(key, now);
            default ->
                    throw new UnsupportedOperationException(
                            "a MemoryServer keeps only locks, and cannot run %s: test this on a real server"
                                    .formatted(request.command()));
        };
    }

    private Long acquire(String key, Arguments words, long now) {
        Ask ask = words.ask(key);
        Optional<Long> keep = words.keep();
        Optional<Long> token = table.acquire(ask, now);
        if (token.isPresent() || keep.isEmpty()) {
            return token.orElse(null);
        }
        if (keep.get() == 0) {
            table.withdraw(ask, now);
            return null;
        }
        table.enqueue(new Place(ask, now + keep.get(), words.required("NOTIFY")), now);
        if (!isTicking) {
            tick(now);
        }
        return 0L;
    }

    private Void tick(long now) {
        isTicking = table.advance(now);
        if (isTicking) {
            scheduler.after(TICK, () -> withTable(this::tick));
        }
        return null;
    }

    private List<Object> info(String key, long now) {
        List<Hold> holders = table.holders(key, now);
        boolean isShared = holders.stream().anyMatch(hold -> hold.ask.isShared());
        long ttl = holders.stream().mapToLong(hold -> timeLeft(hold, now)).max().orElse(-2);
        return array(
                "mode", isShared ? "shared" : "exclusive",
                "owners", List.of(),
                "ttl", ttl,
                "waiters", table.waiters(key),
                "grants", holders.stream().map(hold -> grant(hold, now)).toList());
    }

    private static List<Object> grant(Hold hold, long now) {
        return array(
                "owner", hold.ask.owner(),
                "token", hold.token,
                "ttl", timeLeft(hold, now),
                "permits", hold.ask.permits());
    }

    private static long timeLeft(Hold hold, long now) {
        return hold.end - now > Protocol.FOREVER / 2 ? -1 : Protocol.millis(hold.end - now);
    }

    private static List<Object> array(Object... elements) {
        List<Object> reply = new ArrayList<>(List.of(elements));
        reply.replaceAll(
                each -> each instanceof String text ? text.getBytes(StandardCharsets.UTF_8) : each);
        return reply;
    }
}
