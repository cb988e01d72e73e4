package io.github.redislock.table;

import io.github.redislock.internal.runtime.Scheduler;

import java.util.Comparator;
import java.util.PriorityQueue;
import java.util.Queue;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** A clock that moves only when it is told to, and only while all threads are idle. */
final class FakeScheduler implements Scheduler {
    private record Timer(long time, long order, FutureTask<?> task) {}

    /** Shortly before an overflow, which is allowed for {@link System#nanoTime()}. */
    private static final long ORIGIN = Long.MAX_VALUE - TimeUnit.SECONDS.toNanos(2);

    final Threads threads = new Threads();

    /** Whether the stages of futures never get a thread. */
    boolean isAtThreadLimit;

    private final Queue<Timer> timers =
            new PriorityQueue<>(Comparator.comparing(Timer::time).thenComparing(Timer::order));
    private final boolean mayTasksBlock;
    private volatile long elapsed;
    private long order;
    private boolean areTimersHeld;

    /** Runs all tasks on the test's thread. */
    FakeScheduler() {
        this(false);
    }

    FakeScheduler(boolean mayTasksBlock) {
        this.mayTasksBlock = mayTasksBlock;
    }

    @Override
    public long now() {
        return ORIGIN + elapsed;
    }

    @Override
    public synchronized Future<?> after(long delay, Runnable task) {
        Timer timer =
                new Timer(elapsed + Math.max(0, delay), order++, new FutureTask<>(task, null));
        timers.add(timer);
        return timer.task;
    }

    @Override
    public void execute(Runnable task) {
        after(0, mayTasksBlock ? () -> threads.start(task) : task);
    }

    @Override
    public CompletableFuture<Void> callBack(Runnable task) {
        return CompletableFuture.runAsync(task, threads::start);
    }

    @Override
    public void runStages(Runnable completion) {
        tryRunStages(completion);
    }

    @Override
    public boolean tryRunStages(Runnable completion) {
        if (!isAtThreadLimit) {
            execute(completion);
        }
        return !isAtThreadLimit;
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
        threads.awaitIdle();
        if (!areTimersHeld) {
            passUntil(elapsed, () -> false);
        }
    }

    /** Lets time pass until the condition holds or the end has come, and returns the condition. */
    boolean passUntil(long end, BooleanSupplier condition) throws Exception {
        areTimersHeld = false;
        for (threads.awaitIdle(); !condition.getAsBoolean(); threads.awaitIdle()) {
            Timer timer = takeDue(Math.max(end, elapsed));
            if (timer == null) {
                elapsed = Math.max(end, elapsed);
                return false;
            }
            elapsed = Math.max(elapsed, timer.time);
            timer.task.run();
            try {
                timer.task.get();
            } catch (CancellationException unwanted) {
                // Tasks cancel timers, their own too.
            }
        }
        return true;
    }

    private synchronized Timer takeDue(long time) {
        return timers.isEmpty() || timers.peek().time > time ? null : timers.remove();
    }
}
