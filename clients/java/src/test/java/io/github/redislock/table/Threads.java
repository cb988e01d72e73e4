package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * Runs the blocking calls of a case on threads. These threads block only on futures, so the test
 * can detect when all of them are idle.
 */
final class Threads {
    private static final long TIMEOUT = TimeUnit.SECONDS.toNanos(60);

    private final Queue<Thread> threads = new ConcurrentLinkedQueue<>();
    private volatile Throwable failure;

    Thread start(Runnable task) {
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.setUncaughtExceptionHandler((failed, cause) -> {
            failure = cause;
        });
        thread.start();
        threads.add(thread);
        return thread;
    }

    /**
     * Waits until all threads are blocked. One thread can wake another while they are being
     * inspected, so two consecutive inspections must agree.
     */
    void awaitIdle() {
        long deadline = System.nanoTime() + TIMEOUT;
        List<Object> before = null;
        for (List<Object> now = waits(); now == null || !now.equals(before); now = waits()) {
            before = now;
            if (now == null) {
                assertTrue(System.nanoTime() - deadline < 0, "a thread does not come to rest");
                LockSupport.parkNanos(20_000);
            }
        }
        threads.removeIf(thread -> !thread.isAlive());
        if (failure != null) {
            throw new AssertionError(failure);
        }
    }

    /** Returns what each thread waits for, or null if one is running. */
    private List<Object> waits() {
        List<Object> waits = new ArrayList<>();
        for (Thread thread : threads) {
            // Read the flag first: a thread that wakes up clears it only after its blocker.
            Object blocker = thread.isInterrupted() ? null : LockSupport.getBlocker(thread);
            if (!thread.isAlive()) {
                waits.add(thread);
            } else if (isStillBlocking(blocker)) {
                waits.add(blocker);
            } else {
                return null; // NOPMD: an empty list means that there are no threads
            }
        }
        return waits;
    }

    /** The package waits on a latch, whose count shows only in the text of its synchronizer. */
    private static boolean isStillBlocking(Object blocker) {
        if (blocker instanceof ForkJoinPool.ManagedBlocker wait) {
            return !wait.isReleasable();
        }
        return blocker != null
                && CountDownLatch.class.equals(blocker.getClass().getEnclosingClass())
                && blocker.toString().contains("[State = 1,");
    }
}
