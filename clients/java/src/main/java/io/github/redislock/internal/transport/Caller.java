package io.github.redislock.internal.transport;

import io.github.redislock.internal.runtime.Waits;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;

/**
 * The thread that waits in one call of lock or unlock. It sends that call's requests itself where
 * another thread might reach another key, and its first one where that is faster.
 */
public final class Caller {
    /** Leaves all requests to the package's threads. */
    public static final Caller NONE = new Caller(null, false);

    private record Task(Runnable onCaller, Runnable otherwise) {}

    private final Queue<Task> tasks = new ArrayDeque<>();
    private volatile boolean isPresent;

    /** Completes when the waiting thread may have a task or its result. Null until it waits. */
    private CompletableFuture<Void> woken;

    /** Null once the call has made a request. Only the thread itself can find itself here. */
    private Thread thread;

    Caller(Thread thread, boolean isPresent) {
        this.thread = thread;
        this.isPresent = isPresent;
    }

    /**
     * Returns whether the current thread may wait a moment for a reply. It does so once in a call,
     * so that such waits cannot add up, and the releases of several keys share a pipeline.
     */
    boolean takeDirectTurn() {
        if (thread != Thread.currentThread()) {
            return false;
        }
        thread = null;
        // A pending interrupt would close a virtual thread's socket.
        return !Thread.currentThread().isInterrupted();
    }

    /** Runs the first task on the caller's thread, or the second if the caller leaves before. */
    void submit(Runnable onCaller, Runnable otherwise) {
        if (!isPresent || !offer(new Task(onCaller, otherwise))) {
            otherwise.run();
        }
    }

    /** Runs tasks until the future is done. Returns at once if the caller takes no tasks. */
    public void serveInterruptibly(CompletableFuture<?> done) throws InterruptedException {
        if (!isPresent) {
            return;
        }
        done.whenComplete((value, failure) -> wake());
        for (Task task = next(done); task != null; task = next(done)) {
            task.onCaller().run();
        }
    }

    /** As {@link #serveInterruptibly}, but an interrupt stays pending. */
    public void serve(CompletableFuture<?> done) {
        boolean wasInterrupted = false;
        while (true) {
            try {
                serveInterruptibly(done);
                break;
            } catch (InterruptedException interrupted) {
                wasInterrupted = true;
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Hands cleaning up to the background. The call must have its result by now. */
    public void leave() {
        synchronized (this) {
            isPresent = false;
        }
        while (!tasks.isEmpty()) {
            tasks.remove().otherwise().run();
        }
    }

    private synchronized boolean offer(Task task) {
        wake();
        return isPresent && tasks.add(task);
    }

    private synchronized void wake() {
        if (woken != null) {
            woken.complete(null);
        }
    }

    private Task next(CompletableFuture<?> done) throws InterruptedException {
        while (!Thread.interrupted()) {
            CompletableFuture<Void> awaited;
            synchronized (this) {
                if (!tasks.isEmpty() || done.isDone()) {
                    return tasks.poll();
                }
                awaited = new CompletableFuture<>();
                woken = awaited;
            }
            Waits.awaitInterruptibly(awaited);
        }
        throw new InterruptedException();
    }
}
