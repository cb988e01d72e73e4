package io.github.redislock.driver;

import io.github.redislock.LockException;
import io.github.redislock.RedisLock;

import org.json.JSONObject;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** The thread that holds the locks of one request, and runs the later requests about them. */
final class Holder {
    final ExecutorService thread = Executors.newSingleThreadExecutor(Driver::daemon);
    final CompletableFuture<Void> lost = new CompletableFuture<>();

    private final List<RedisLock> held = new ArrayList<>();
    private Thread acquiring;
    private boolean isCancelled;

    /** Locks with the method that an application would choose for the request's wait. */
    static boolean lock(RedisLock lock, JSONObject request) throws InterruptedException {
        if (request.isNull("wait")) {
            lock.lockInterruptibly();
            return true;
        }
        long wait = request.getLong("wait");
        return wait == 0 ? lock.tryLock() : lock.tryLock(wait, TimeUnit.MILLISECONDS);
    }

    boolean acquire(RedisLock lock, JSONObject request) throws InterruptedException {
        setAcquiring(Thread.currentThread());
        try {
            if (!lock(lock, request)) {
                return false;
            }
        } finally {
            setAcquiring(null);
        }
        lock.onLost(() -> lost.complete(null));
        held.add(lock);
        return true;
    }

    synchronized void cancel() {
        isCancelled = true;
        if (acquiring != null) {
            acquiring.interrupt();
        }
    }

    boolean isHeld() {
        try {
            return held.get(0).token() > 0;
        } catch (LockException.Lost | IllegalMonitorStateException lostBefore) {
            return held.get(0).isHeldByCurrentThread();
        }
    }

    /** Returns how many locks were held to the end. */
    int release() {
        thread.shutdown();
        int count = 0;
        for (RedisLock lock : held) {
            try {
                lock.unlock();
                count++;
            } catch (LockException.Lost | IllegalMonitorStateException lostBefore) {
                // The second is thrown once isHeldByCurrentThread() has reported the loss.
            }
        }
        return count;
    }

    void endIfEmpty() {
        if (held.isEmpty()) {
            thread.shutdown();
        }
    }

    private synchronized void setAcquiring(Thread current) {
        acquiring = current;
        if (isCancelled) {
            cancel();
        }
    }
}
