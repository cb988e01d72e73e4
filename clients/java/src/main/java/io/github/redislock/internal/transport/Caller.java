package io.github.redislock.internal.transport;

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

    private final Thread thread;

    /** Only the thread itself uses this field and the next. */
    private int directTurns = 1;

    Runnable duringDirectRequest = () -> {};

    Caller(Thread thread, boolean isPresent) {
        this.thread = thread;
        this.isPresent = isPresent;
    }

    /**
     * Gives the thread brief work for the time between its direct request, if any, and the reply.
     */
    public void runDuringDirectRequest(Runnable work) {
        duringDirectRequest = work;
    }

    /** Lets the thread send its second request too, if no further one would share a pipeline. */
    public void expectRequests(int count) {
        directTurns = count == 2 ? 2 : 1;
    }

    /**
     * Returns whether the current thread may wait a moment for a reply. It does so only at the
     * start of a call, so that such waits cannot add up, and many releases share a pipeline.
     */
    boolean takeDirectTurn() {
        if (thread != Thread.currentThread() || directTurns == 0) {
            return false;
        }
        directTurns--;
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
        notifyAll();
        return isPresent && tasks.add(task);
    }

    private synchronized void wake() {
        notifyAll();
    }

    private synchronized Task next(CompletableFuture<?> done) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        // Unlike Waits, this lets no ForkJoinPool grow. Waiters would use up its spare workers, and
        // a holder's own wait would then fail. A monitor runs no queued task either.
        while (tasks.isEmpty() && !done.isDone()) {
            wait();
        }
        return tasks.poll();
    }
}
