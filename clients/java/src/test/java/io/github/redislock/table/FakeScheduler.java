package io.github.redislock.table;

import io.github.redislock.internal.runtime.Scheduler;

import java.util.Comparator;
import java.util.PriorityQueue;
import java.util.Queue;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** A clock that moves only when it is told to, and runs all tasks on the test's thread. */
final class FakeScheduler implements Scheduler {
    private record Timer(long time, long order, FutureTask<?> task) {}

    /** Shortly before an overflow, which is allowed for {@link System#nanoTime()}. */
    private static final long ORIGIN = Long.MAX_VALUE - TimeUnit.SECONDS.toNanos(2);

    private final Queue<Timer> timers =
            new PriorityQueue<>(Comparator.comparing(Timer::time).thenComparing(Timer::order));
    private long elapsed;
    private long order;
    private boolean areTimersHeld;

    @Override
    public long now() {
        return ORIGIN + elapsed;
    }

    @Override
    public Future<?> after(long delay, Runnable task) {
        Timer timer =
                new Timer(elapsed + Math.max(0, delay), order++, new FutureTask<>(task, null));
        timers.add(timer);
        return timer.task;
    }

    @Override
    public void execute(Runnable task) {
        after(0, task);
    }

    long elapsed() {
        return elapsed;
    }

    /** Sets the clock, and runs no timer until time next passes. */
    void jumpTo(long time) {
        elapsed = time;
        areTimersHeld = true;
    }

    void runUntilIdle() throws Exception {
        if (!areTimersHeld) {
            passUntil(elapsed, () -> false);
        }
    }

    /** Lets time pass until the condition holds or the end has come, and returns the condition. */
    boolean passUntil(long end, BooleanSupplier condition) throws Exception {
        areTimersHeld = false;
        while (!condition.getAsBoolean()) {
            if (timers.isEmpty() || timers.peek().time > Math.max(end, elapsed)) {
                elapsed = Math.max(end, elapsed);
                return false;
            }
            Timer timer = timers.remove();
            elapsed = Math.max(elapsed, timer.time);
            if (!timer.task.isCancelled()) {
                timer.task.run();
                if (!timer.task.isCancelled()) {
                    timer.task.get();
                }
            }
        }
        return true;
    }
}
