package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Protocol;

import org.json.JSONArray;
import org.json.JSONObject;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Takes the steps of one case, on everything between the public classes and the adapter. */
final class Replay {
    private static final long MILLISECOND = TimeUnit.MILLISECONDS.toNanos(1);

    private final FakeScheduler scheduler;
    private final ScriptedAdapter adapter;
    private final Subject subject;
    private final JSONObject options;
    private final Map<String, Long> times = new HashMap<>(Map.of("start", 0L));
    private final Map<String, Attempt> attempts = new HashMap<>();
    private final Map<String, CompletableFuture<String>> calls = new HashMap<>();
    private Attempt lastTaken;

    Replay(FakeScheduler scheduler, ScriptedAdapter adapter, Subject subject, JSONObject options) {
        this.scheduler = scheduler;
        this.adapter = adapter;
        this.subject = subject;
        this.options = options;
    }

    void take(JSONObject step) throws Exception {
        long from = step.has("from") ? times.get(step.getString("from")) : scheduler.elapsed();
        long time = from + step.optLong("ms") * MILLISECOND;
        times.put(step.optString("name"), scheduler.elapsed());
        switch (step.getString("do")) {
            case "call" -> call(step);
            case "request" -> takeRequest(step, from);
            case "answer" ->
                    adapter.answer(
                            step.has("to") ? attempts.get(step.getString("to")) : lastTaken, step);
            case "rules" -> adapter.rules = step.getJSONArray("rules");
            case "message" -> adapter.publish(step.getString("text"));
            case "unsubscribe" -> adapter.resubscribe();
            case "pass" -> passUntil(time);
            case "jump" -> scheduler.jumpTo(time);
            case "returned" -> awaitResult(step, from);
            case "pending" -> assertEquals("pending", resultOf(calls.get(step.getString("call"))));
            case "held" -> {
                if (step.has("told")) {
                    assertEquals(step.getBoolean("told"), subject.isTold(), "told");
                }
                assertHeld(step.getBoolean("held"));
            }
            case "lost" -> {
                if (step.has("ms")) {
                    passUntil(time - 3 * MILLISECOND);
                    assertHeld(true);
                    assertFalse(subject.isTold(), "told too soon");
                }
                passUntil(time + 2 * MILLISECOND);
                // First, since asking whether it is held would tell the listeners.
                assertTrue(subject.isTold(), "told");
                assertHeld(false);
                String loss = subject.describeLoss();
                assertTrue(loss.contains(step.optString("cause")), loss);
            }
            default -> throw new IllegalArgumentException("unknown step");
        }
        scheduler.runUntilIdle();
    }

    /** Checks what is left, and lets the threads end that are still in a call. */
    void finish() throws Exception {
        assertEquals(List.of(), List.copyOf(adapter.requests));
        assertEquals(List.of(), adapter.sentTooEarly, "the connection owed another reply");
        adapter.rules =
                new JSONArray().put(Map.of("request", ".*", "error", "ERR the case is over"));
        subject.close();
        scheduler.passUntil(
                scheduler.elapsed() + 30_000 * MILLISECOND,
                () -> calls.values().stream().allMatch(CompletableFuture::isDone));
    }

    private void assertHeld(boolean isHeld) {
        subject.askIfHeld().forEach(answer -> assertEquals(isHeld, answer, "held"));
    }

    private void awaitResult(JSONObject step, long from) throws Exception {
        CompletableFuture<String> call = calls.get(step.getString("call"));
        scheduler.passUntil(latest(step, from), call::isDone);
        String result = resultOf(call);
        String causes = call.handle((value, failure) -> Errors.describe(failure)).getNow("");
        assertTrue(result.matches(step.getString("result")), result + " " + causes);
        // These subjects learn "busy" from a result without a text. WithLockServerTest has Busy's.
        assertTrue("busy".equals(result) || causes.contains(step.optString("cause")), causes);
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
        if (step.has("coordinator")) {
            assertEquals(step.getInt("coordinator"), sent.coordinator(), sent::toString);
        }
        lastTaken = sent.attempt();
        attempts.put(step.optString("name"), lastTaken);
        times.put(step.optString("name"), sent.time());
    }

    private void call(JSONObject step) {
        String name = step.getString("call");
        long wait =
                options.isNull("wait") ? Protocol.FOREVER : options.getLong("wait") * MILLISECOND;
        switch (name) {
            case "acquire" -> calls.put(name, subject.acquire(wait));
            case "cancel" -> subject.cancel();
            case "release" ->
                    calls.put(
                            name,
                            subject.release().thenApply(wasHeld -> wasHeld ? "held" : "lost"));
            case "extend" ->
                    calls.put(
                            name,
                            subject.extend(Duration.ofMillis(step.getLong("ms")))
                                    .thenApply(done -> "ok"));
            default -> throw new IllegalArgumentException("unknown call");
        }
    }

    private static String resultOf(CompletableFuture<String> call) {
        return call.exceptionally(
                        failure ->
                                switch (Errors.unwrap(failure).getClass().getSimpleName()) {
                                    case "CancellationException", "InterruptedException" ->
                                            "cancelled";
                                    case "Deadlock" -> "deadlock";
                                    case "QueueFull" -> "queue-full";
                                    case "Lost" -> "lost";
                                    default -> "error";
                                })
                .getNow("pending");
    }

    private void passUntil(long time) throws Exception {
        scheduler.passUntil(time, () -> false);
    }

    private static long latest(JSONObject step, long from) {
        return from + step.optLong("max", 10) * MILLISECOND;
    }
}
