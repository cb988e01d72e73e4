package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.LockOptions;
import io.github.redislock.internal.acquire.Acquirer;
import io.github.redislock.internal.acquire.Acquisition;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.lease.Extension;
import io.github.redislock.internal.lease.Grant;
import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.protocol.Settings;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Transport;

import org.json.JSONObject;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** Takes the steps of one case, on everything between the public classes and the adapter. */
final class Replay {
    private static final long MILLISECOND = TimeUnit.MILLISECONDS.toNanos(1);

    private final FakeScheduler scheduler = new FakeScheduler();
    private final ScriptedAdapter adapter;
    private final Acquirer acquirer;
    private final JSONObject options;
    private final Map<String, Long> times = new HashMap<>(Map.of("start", 0L));
    private final Map<String, Attempt> attempts = new HashMap<>();
    private final Map<String, CompletableFuture<String>> calls = new HashMap<>();
    private Attempt lastTaken;
    private Acquisition acquisition;
    private Lease lease;

    Replay(JSONObject options, int coordinators, boolean refusesSubscriptions) {
        this.options = options;
        adapter = new ScriptedAdapter(scheduler, refusesSubscriptions);
        List<Transport> transports =
                Stream.generate(() -> new Transport(adapter, scheduler))
                        .limit(Math.max(coordinators, 1))
                        .toList();
        acquirer =
                new Acquirer(
                        coordinators > 0
                                ? new QuorumSession(transports)
                                : new ServerSession(transports.get(0)));
    }

    void take(JSONObject step) throws Exception {
        long from = step.has("from") ? times.get(step.getString("from")) : scheduler.elapsed();
        long time = from + step.optLong("ms") * MILLISECOND;
        times.put(step.optString("name"), scheduler.elapsed());
        switch (step.getString("do")) {
            case "call" -> call(step);
            case "request" -> takeRequest(step, from);
            case "answer" ->
                    ScriptedAdapter.answer(
                            step.has("to") ? attempts.get(step.getString("to")) : lastTaken, step);
            case "rules" -> adapter.rules = step.getJSONArray("rules");
            case "message" -> adapter.publish(step.getString("text"));
            case "unsubscribe" -> adapter.resubscribe();
            case "pass" -> passUntil(time);
            case "jump" -> scheduler.jumpTo(time);
            case "returned" -> {
                CompletableFuture<String> call = calls.get(step.getString("call"));
                scheduler.passUntil(latest(step, from), call::isDone);
                assertEquals(step.getString("result"), call.getNow("pending"));
            }
            case "pending" ->
                    assertEquals("pending", calls.get(step.getString("call")).getNow("pending"));
            case "held" -> {
                if (step.has("told")) {
                    assertEquals(step.getBoolean("told"), lease.listeners.hasFired(), "told");
                }
                assertEquals(step.getBoolean("held"), lease.isHeld(), "held");
            }
            case "lost" -> {
                if (step.has("ms")) {
                    passUntil(time - 3 * MILLISECOND);
                    assertTrue(lease.isHeld() && !lease.listeners.hasFired(), "lost too soon");
                }
                passUntil(time + 2 * MILLISECOND);
                // First, since asking whether it is held would tell the listeners.
                assertTrue(lease.listeners.hasFired(), "told");
                assertFalse(lease.isHeld(), "held");
            }
            default -> throw new IllegalArgumentException("unknown step");
        }
        scheduler.runUntilIdle();
    }

    List<ScriptedAdapter.Sent> leftOver() {
        return List.copyOf(adapter.requests);
    }

    private void takeRequest(JSONObject step, long from) throws Exception {
        long latest = latest(step, from);
        assertTrue(scheduler.passUntil(latest, () -> !adapter.requests.isEmpty()), "no request");
        ScriptedAdapter.Sent sent = adapter.requests.remove();
        assertTrue(sent.text().matches(step.getString("request")), sent::toString);
        assertTrue(
                sent.time() >= from + step.optLong("min") * MILLISECOND && sent.time() <= latest,
                sent::toString);
        if (step.has("ends")) {
            double ends =
                    (double) (sent.time() - from) / MILLISECOND
                            + Long.parseLong(sent.text().split(" ")[3]);
            assertEquals(step.getLong("ends") + 1, ends, 1, sent::toString);
        }
        lastTaken = sent.attempt();
        attempts.put(step.optString("name"), lastTaken);
        times.put(step.optString("name"), sent.time());
    }

    private void call(JSONObject step) {
        switch (step.getString("call")) {
            case "acquire" -> {
                long wait =
                        options.isNull("wait")
                                ? Protocol.FOREVER
                                : options.getLong("wait") * MILLISECOND;
                acquisition = acquirer.start("k", "o", settings(), wait);
                expect(
                        "acquire",
                        acquisition.result.thenApply(
                                grant -> grant.map(this::hold).orElse("busy")));
            }
            case "cancel" -> acquisition.abort(new CancellationException());
            case "release" -> {
                lease.listeners.discard();
                expect(
                        "release",
                        lease.release(Caller.NONE).thenApply(wasHeld -> wasHeld ? "held" : "lost"));
            }
            case "extend" -> {
                Extension extension = new Extension(step.getLong("ms") * MILLISECOND, false, 0);
                expect("extend", lease.extend(extension, Caller.NONE).thenApply(done -> "ok"));
            }
            default -> throw new IllegalArgumentException("unknown call");
        }
    }

    private String hold(Grant grant) {
        lease = Lease.start(acquirer.session, grant, settings().failoverTimeout(), () -> true);
        return Long.toString(grant.token());
    }

    private void expect(String call, CompletableFuture<String> result) {
        calls.put(
                call,
                result.exceptionally(
                        failure ->
                                switch (Errors.unwrap(failure).getClass().getSimpleName()) {
                                    case "CancellationException" -> "cancelled";
                                    case "Deadlock" -> "deadlock";
                                    case "QueueFull" -> "queue-full";
                                    case "Lost" -> "lost";
                                    default -> "error";
                                }));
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
        if (!options.getBoolean("renew")) {
            return settings.withFixedLease(ttl);
        }
        return options.isNull("ttl") ? settings.following(Protocol.FOREVER) : settings;
    }

    private void passUntil(long time) throws Exception {
        scheduler.passUntil(time, () -> false);
    }

    private static long latest(JSONObject step, long from) {
        return from + step.optLong("max", 10) * MILLISECOND;
    }
}
