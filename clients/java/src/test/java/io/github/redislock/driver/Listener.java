package io.github.redislock.driver;

import io.github.redislock.LockEvent;
import io.github.redislock.RedisLocks;

import org.json.JSONObject;

import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** The event listener that the driver adds when a scenario sends an {@code observe} request. */
final class Listener implements Consumer<LockEvent> {
    private final RedisLocks locks;
    private final String does;
    private final long millisPerLoss;
    private final Queue<LockEvent> events = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean hasLocked = new AtomicBoolean();

    Listener(RedisLocks locks, String does, long millisPerLoss) {
        this.locks = locks;
        this.does = does;
        this.millisPerLoss = millisPerLoss;
    }

    @Override
    public void accept(LockEvent event) {
        LockEvent.Hold.Outcome end = event instanceof LockEvent.Hold hold ? hold.outcome() : null;
        switch (does) {
            case "record" -> events.add(event);
            case "slow" -> {
                if (end == LockEvent.Hold.Outcome.LOST) {
                    new CompletableFuture<>()
                            .completeOnTimeout(null, millisPerLoss, TimeUnit.MILLISECONDS)
                            .join();
                }
                events.add(event);
            }
            case "throw" -> throw new IllegalStateException("listener failed on purpose");
            case "lock" -> {
                boolean isDue = end == LockEvent.Hold.Outcome.RELEASED && event.key().equals("k");
                if (isDue && !hasLocked.getAndSet(true)) {
                    locks.get("listener").run(() -> {});
                }
            }
            case "block" -> {
                if (end == LockEvent.Hold.Outcome.LOST) {
                    new CompletableFuture<>().join();
                }
            }
            default -> throw new IllegalArgumentException("does: " + does);
        }
    }

    List<JSONObject> recorded() {
        return events.stream().map(Listener::describe).toList();
    }

    private static JSONObject describe(LockEvent event) {
        if (event instanceof LockEvent.Hold hold) {
            return describe("hold", hold.key(), hold.held(), hold.outcome(), hold.cause())
                    .put("token", hold.token());
        }
        LockEvent.Acquisition wait = (LockEvent.Acquisition) event;
        Optional<String> cause = wait.error().map(Throwable::toString);
        return describe("acquisition", wait.key(), wait.waited(), wait.outcome(), cause)
                .put("token", wait.token().isEmpty() ? JSONObject.NULL : wait.token().getAsLong());
    }

    private static JSONObject describe(
            String kind, String key, Duration time, Enum<?> outcome, Optional<String> cause) {
        return new JSONObject()
                .put("event", kind)
                .put("key", key)
                .put("ms", time.toNanos() / 1e6)
                .put("outcome", outcome.name().toLowerCase(Locale.ROOT))
                .put("cause", cause.isEmpty() ? JSONObject.NULL : cause.get());
    }
}
