package io.github.redislock.driver;

import io.github.redislock.LockException;
import io.github.redislock.LockHandle;
import io.github.redislock.RedisLock;
import io.github.redislock.RedisMultiLock;

import org.json.JSONObject;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import java.util.function.Consumer;

/** The thread that holds the locks of one request, and runs the later requests about them. */
final class Holder {
    final ExecutorService thread = Executors.newSingleThreadExecutor(Driver::daemon);
    final CompletableFuture<Void> lost = new CompletableFuture<>();

    private final List<RedisLock> held = new ArrayList<>();
    private LockHandle handle;
    private RedisMultiLock several;
    private Thread acquiring;
    private boolean isCancelled;

    /** Locks with the method that an application would choose for the request's wait. */
    static boolean lock(Lock lock, JSONObject request) throws InterruptedException {
        if (request.isNull("wait")) {
            lock.lockInterruptibly();
            return true;
        }
        long wait = request.getLong("wait");
        return wait == 0 ? lock.tryLock() : lock.tryLock(wait, TimeUnit.MILLISECONDS);
    }

    private boolean lockUnlessCancelled(Lock lock, JSONObject request) throws InterruptedException {
        setAcquiring(Thread.currentThread());
        try {
            return lock(lock, request);
        } finally {
            setAcquiring(null);
        }
    }

    boolean acquireAll(RedisMultiLock lock, JSONObject request) throws InterruptedException {
        if (!lockUnlessCancelled(lock, request)) {
            return false;
        }
        lock.onLost(() -> lost.complete(null));
        several = lock;
        return true;
    }

    boolean acquire(RedisLock lock, JSONObject request) throws InterruptedException {
        if (!lockUnlessCancelled(lock, request)) {
            return false;
        }
        lock.onLost(() -> lost.complete(null));
        held.add(lock);
        return true;
    }

    /** Returns false if the lock is busy. */
    boolean acquireHandle(RedisLock lock, JSONObject request) throws InterruptedException {
        setAcquiring(Thread.currentThread());
        try {
            if (request.isNull("wait")) {
                adopt(lock.acquire());
            } else {
                lock.tryAcquire(Duration.ofMillis(request.getLong("wait"))).ifPresent(this::adopt);
            }
        } finally {
            setAcquiring(null);
        }
        return handle != null;
    }

    long adopt(LockHandle acquired) {
        handle = acquired;
        handle.onLost(() -> lost.complete(null));
        return token();
    }

    long token() {
        return handle == null ? held.get(0).token() : handle.token();
    }

    /** Carries out a request that needs the held lock. */
    Map<String, Object> use(JSONObject request) {
        try {
            return perform(request);
        } catch (IllegalMonitorStateException notHeld) {
            // Thrown in place of Lost once isHeldByCurrentThread() has reported the loss.
            if (lost.isDone()) {
                return Map.of("error", "lost");
            }
            throw notHeld;
        }
    }

    private Map<String, Object> perform(JSONObject request) {
        return switch (request.getString("op")) {
            case "export" -> Map.of("handle", handle.export());
            case "guard" -> Map.of("reply", guard(request));
            case "reenter" -> {
                held.get(0).lock();
                yield Map.of("token", token());
            }
            default -> {
                Consumer<Duration> extend = handle == null ? held.get(0)::extend : handle::extend;
                extend.accept(Duration.ofMillis(request.getLong("ttl")));
                yield Map.of("ok", true);
            }
        };
    }

    private Object guard(JSONObject request) {
        String command = request.getString("command");
        List<String> keys =
                request.getJSONArray("keys").toList().stream().map(String::valueOf).toList();
        Object[] arguments = request.getJSONArray("args").toList().toArray();
        return handle == null
                ? held.get(0).guard(command, keys, arguments)
                : handle.guard(command, keys, arguments);
    }

    /** A handle is used by other threads than the one that acquired it. */
    Executor executor() {
        return thread.isShutdown() ? Driver.NEW_THREAD : thread;
    }

    synchronized void cancel() {
        isCancelled = true;
        if (acquiring != null) {
            acquiring.interrupt();
        }
    }

    boolean isHeld() {
        if (several != null) {
            return several.isHeld();
        }
        if (handle != null) {
            return handle.isHeld();
        }
        try {
            return held.get(0).token() > 0;
        } catch (LockException.Lost | IllegalMonitorStateException lostBefore) {
            return held.get(0).isHeldByCurrentThread();
        }
    }

    /** Returns how many locks were held to the end. */
    int release() {
        if (handle != null) {
            return handle.release() ? 1 : 0;
        }
        if (several != null || held.get(0).getHoldCount() <= 1) {
            thread.shutdown();
        }
        int count = 0;
        for (Lock lock : several == null ? held : List.of(several)) {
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
        if (held.isEmpty() && several == null) {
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
