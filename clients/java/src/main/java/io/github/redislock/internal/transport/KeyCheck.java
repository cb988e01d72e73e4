package io.github.redislock.internal.transport;

import io.github.redislock.internal.adapter.CustomAdapter;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.LockState;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Log;
import io.github.redislock.internal.runtime.Scheduler;

import java.nio.ByteBuffer;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * Warns if a lock's key holds other data that never expires. A caller would otherwise wait for that
 * lock for ever, with no hint why. The checks run in the background, one at a time, and a failed
 * check is not reported.
 */
public final class KeyCheck {
    /** How long a caller waits before its key is checked. */
    public static final long DELAY = TimeUnit.SECONDS.toNanos(2);

    private static final int MAX_KEYS = 100;
    private static final long FORGET_INTERVAL = TimeUnit.MINUTES.toNanos(1);

    private final Transport transport;
    private final Scheduler scheduler;

    /** The recently checked keys, each with whether a warning was logged for it. */
    private final Map<ByteBuffer, Boolean> warned = new HashMap<>();

    private final Deque<Key> queue = new ArrayDeque<>();
    private long forgetTime;
    private boolean isRunning;
    private boolean isDisabled;

    KeyCheck(Transport transport) {
        this.transport = transport;
        scheduler = transport.scheduler;
        forgetTime = scheduler.now();
        // A custom RedisConnector returns only integers, so it cannot deliver the reply to
        // LOCK.INFO.
        isDisabled = transport.adapter instanceof CustomAdapter;
    }

    /**
     * Queues a check of the key. This does nothing if the key was checked recently, or if {@link
     * #MAX_KEYS} keys are on record already.
     */
    public synchronized void request(Key key) {
        if (scheduler.isPast(forgetTime) && !isRunning) {
            warned.values().removeIf(wasWarned -> !wasWarned);
            forgetTime = scheduler.now() + FORGET_INTERVAL;
        }
        ByteBuffer encoded = ByteBuffer.wrap(key.encoded());
        if (isDisabled || warned.size() >= MAX_KEYS || warned.containsKey(encoded)) {
            return;
        }
        warned.put(encoded, false);
        queue.addLast(key);
        if (!isRunning) {
            isRunning = true;
            scheduler.after(0, this::checkNext);
        }
    }

    synchronized void disable() {
        isDisabled = true;
        queue.clear();
    }

    private void checkNext() {
        Key key;
        synchronized (this) {
            key = queue.pollFirst();
            isRunning = key != null;
        }
        if (key != null) {
            CompletableFuture<Object> reply = transport.send(Request.info(key), Caller.NONE).reply;
            transport.keepConnectedUntil(reply);
            reply.whenComplete((info, failure) -> onReply(key, info, failure))
                    .whenComplete((info, failure) -> scheduler.after(0, this::checkNext));
        }
    }

    private synchronized void onReply(Key key, Object info, Throwable failure) {
        if (failure != null) {
            if (Errors.code(failure).equals("NOPERM") || Errors.isUnknownCommand(failure)) {
                disable();
            }
        } else if (LockState.isPermanentForeignKey(info)) {
            warned.put(ByteBuffer.wrap(key.encoded()), true);
            Log.warn(
                    key.name(),
                    "is blocked by a key that never expires, still waiting",
                    "the key holds data or another library's lock; if it is data, give the lock a"
                            + " different name");
        }
    }
}
