package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.redislock.LockException;
import io.github.redislock.LockHandle;
import io.github.redislock.RedisLock;
import io.github.redislock.internal.transport.Session;

import org.json.JSONObject;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * Runs a case of the lease table on a {@link LockHandle}. Each call gets its own thread, so that
 * calls can overlap.
 */
final class HandleSubject extends BlockingSubject {
    private final RedisLock lock;
    private Thread acquiring;
    private volatile LockHandle handle;

    HandleSubject(Session session, Threads threads, JSONObject settings) {
        super(session, threads, settings);
        RedisLock held =
                locks.get("k", options)
                        .withHoldAtLeast(Duration.ofMillis(settings.getLong("hold_at_least")));
        RedisLock limited =
                duration(settings, "hold_at_most").map(held::withHoldAtMost).orElse(held);
        RedisLock patient = failoverTimeout.map(limited::withFailoverTimeout).orElse(limited);
        lock = settings.getBoolean("renew") ? patient : patient.withFixedLease(options.ttl());
    }

    @Override
    public CompletableFuture<String> acquire(long wait) {
        CompletableFuture<String> result = new CompletableFuture<>();
        acquiring =
                threads.start(
                        into(
                                result,
                                () ->
                                        lock.tryAcquire(Duration.ofNanos(wait))
                                                .map(this::hold)
                                                .orElse("busy")));
        return result;
    }

    @Override
    public void cancel() {
        acquiring.interrupt();
    }

    @Override
    public CompletableFuture<Boolean> release() {
        return CompletableFuture.supplyAsync(handle::release, threads::start);
    }

    @Override
    public CompletableFuture<?> extend(Duration ttl) {
        return CompletableFuture.runAsync(() -> handle.extend(ttl), threads::start);
    }

    @Override
    public List<Boolean> askIfHeld() {
        return List.of(findsNoLoss(handle::token), handle.isHeld());
    }

    @Override
    public String describeLoss() {
        return assertThrows(LockException.Lost.class, handle::token).getMessage();
    }

    private String hold(LockHandle acquired) {
        handle = acquired;
        isTold = false;
        handle.onLost(() -> {
            isTold = true;
        });
        return Long.toString(handle.token());
    }
}
