package io.github.redislock.table;

import io.github.redislock.LockOptions;
import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.lease.Extension;
import io.github.redislock.internal.lease.Grant;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.Session;

import org.json.JSONObject;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;

/**
 * Runs a case of the lease table directly on the internal classes, in the way that the asynchronous
 * API uses them.
 */
final class AsyncSubject implements Subject {
    private final Acquirer acquirer;
    private final JSONObject options;
    private Acquisition acquisition;
    private Lease lease;

    AsyncSubject(Session session, JSONObject options) {
        acquirer = new Acquirer(session);
        this.options = options;
    }

    @Override
    public CompletableFuture<String> acquire(long wait) {
        acquisition = acquirer.start("k", "o", settings(), wait, Caller.NONE);
        return acquisition.result.thenApply(grant -> grant.map(this::hold).orElse("busy"));
    }

    @Override
    public void cancel() {
        acquisition.abort(new CancellationException());
    }

    @Override
    public CompletableFuture<Boolean> release() {
        lease.listeners.discard();
        return lease.release(Caller.NONE);
    }

    @Override
    public CompletableFuture<?> extend(Duration ttl) {
        return lease.extend(new Extension(ttl.toNanos(), false, 0), Caller.NONE);
    }

    @Override
    public List<Boolean> askIfHeld() {
        return List.of(lease.isHeld());
    }

    @Override
    public boolean isTold() {
        return lease.listeners.hasFired();
    }

    @Override
    public String describeLoss() {
        return lease.lost().getMessage();
    }

    private String hold(Grant grant) {
        lease = Lease.start(acquirer.session, grant, settings().failoverTimeout(), () -> true);
        return Long.toString(grant.token());
    }

    private Settings settings() {
        Duration ttl =
                Duration.ofMillis(options.optLong("ttl", LockOptions.DEFAULT.ttl().toMillis()));
        int limit = options.getBoolean("shared") ? Integer.MAX_VALUE : options.optInt("limit", 1);
        Settings settings =
                Settings.of(ttl, Duration.ofMillis(options.getLong("keep")), limit)
                        .withMinimumHold(Duration.ofMillis(options.getLong("hold_at_least")));
        if (!options.isNull("failover_timeout")) {
            settings =
                    settings.withFailoverTimeout(
                            Duration.ofMillis(options.getLong("failover_timeout")));
        }
        if (!options.isNull("hold_at_most")) {
            settings = settings.withMaximumHold(Duration.ofMillis(options.getLong("hold_at_most")));
        }
        if (!options.getBoolean("renew")) {
            return settings.withFixedLease(ttl);
        }
        return options.isNull("ttl") ? settings.following(Protocol.FOREVER) : settings;
    }
}
