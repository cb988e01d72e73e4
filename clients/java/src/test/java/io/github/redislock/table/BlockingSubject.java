package io.github.redislock.table;

import io.github.redislock.LockException;
import io.github.redislock.LockOptions;
import io.github.redislock.RedisLocks;
import io.github.redislock.Sessions;
import io.github.redislock.internal.transport.Session;

import org.json.JSONObject;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;

/**
 * The base class for each {@link Subject} that runs a case of the lease table through the blocking
 * public API.
 */
abstract class BlockingSubject implements Subject {
    final Threads threads;
    final RedisLocks locks;
    final LockOptions options;
    final Optional<Duration> failoverTimeout;
    volatile boolean isTold;

    BlockingSubject(Session session, Threads threads, JSONObject settings) {
        this.threads = threads;
        locks = Sessions.locksOn(session);
        LockOptions kept =
                LockOptions.DEFAULT
                        .withKeep(Duration.ofMillis(settings.getLong("keep")))
                        .withLimit(
                                settings.getBoolean("shared")
                                        ? Integer.MAX_VALUE
                                        : settings.optInt("limit", 1));
        options = duration(settings, "ttl").map(kept::withTtl).orElse(kept);
        failoverTimeout = duration(settings, "failover_timeout");
    }

    static <T> Runnable into(CompletableFuture<T> result, Callable<T> call) {
        return () -> {
            try {
                result.complete(call.call());
            } catch (Exception failure) {
                result.completeExceptionally(failure);
            }
        };
    }

    static boolean findsNoLoss(Runnable call) {
        try {
            call.run();
            return true;
        } catch (LockException.Lost lost) {
            return false;
        }
    }

    @Override
    public boolean isTold() {
        return isTold;
    }

    static Optional<Duration> duration(JSONObject settings, String name) {
        return settings.isNull(name)
                ? Optional.empty()
                : Optional.of(Duration.ofMillis(settings.getLong(name)));
    }
}
