package io.github.redislock.internal.api;

import io.github.redislock.LockEvent;
import io.github.redislock.LockEvent.Acquisition;
import io.github.redislock.LockEvent.Hold;
import io.micrometer.core.instrument.Counter;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Timer;

import java.util.EnumMap;
import java.util.Locale;
import java.util.Map;
import java.util.function.Consumer;

/**
 * Records lock events in Micrometer. Lock keys are not used as tags, because their cardinality is
 * unbounded. The constructor registers all meters, so that a monitoring system sees the first loss
 * as an increase from zero.
 */
public final class LockMeters implements Consumer<LockEvent> {
    private final Map<Acquisition.Outcome, Timer> waits = new EnumMap<>(Acquisition.Outcome.class);
    private final Map<Hold.Outcome, Timer> holds = new EnumMap<>(Hold.Outcome.class);
    private final Counter losses;

    public LockMeters(MeterRegistry registry) {
        for (Acquisition.Outcome outcome : Acquisition.Outcome.values()) {
            Timer.Builder timer = timer("redis.lock.wait", "Time spent acquiring a lock", outcome);
            waits.put(outcome, timer.register(registry));
        }
        for (Hold.Outcome outcome : Hold.Outcome.values()) {
            Timer.Builder timer = timer("redis.lock.hold", "Time spent holding a lock", outcome);
            holds.put(outcome, timer.register(registry));
        }
        losses =
                Counter.builder("redis.lock.losses")
                        .description("Locks that were lost before their release")
                        .register(registry);
    }

    @Override
    public void accept(LockEvent event) {
        if (event instanceof Acquisition acquisition) {
            waits.get(acquisition.outcome()).record(acquisition.waited());
        } else if (event instanceof Hold hold) {
            holds.get(hold.outcome()).record(hold.held());
            if (hold.outcome() == Hold.Outcome.LOST) {
                losses.increment();
            }
        }
    }

    private static Timer.Builder timer(String name, String description, Enum<?> outcome) {
        return Timer.builder(name)
                .description(description)
                .tag("outcome", outcome.name().toLowerCase(Locale.ROOT));
    }
}
