package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.memory.MemoryAdapter;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.LockState;
import io.github.redislock.internal.protocol.Replies;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;

import org.json.JSONObject;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/**
 * Checks that the adapter behind {@code MemoryServer} gives the replies in replies.json, which a
 * real server gives too.
 */
class ReplyTableTest {
    @TestFactory
    Stream<DynamicTest> cases() throws IOException {
        JSONObject table = new JSONObject(Files.readString(Path.of("../conformance/replies.json")));
        return LeaseTableTest.objects(table.getJSONArray("cases"))
                .map(each -> DynamicTest.dynamicTest(each.getString("name"), () -> run(each)));
    }

    private static void run(JSONObject tableCase) throws InterruptedException {
        MemoryAdapter server = new MemoryAdapter();
        Map<String, Long> tokens = new HashMap<>();
        for (JSONObject step : LeaseTableTest.objects(tableCase.getJSONArray("steps")).toList()) {
            if (step.has("pass")) {
                Thread.sleep(step.getLong("pass"));
                continue;
            }
            for (int number = 1; number <= step.optInt("times", 1); number++) {
                String text = step.getString("request").replace("#", String.valueOf(number));
                check(
                        send(server, text, tokens),
                        step,
                        tokens,
                        tableCase.get("name") + ": " + step);
            }
        }
    }

    private static Attempt send(MemoryAdapter server, String text, Map<String, Long> tokens) {
        List<String> words = List.of(text.split(" ", -1));
        List<Object> arguments =
                words.stream()
                        .skip(2)
                        .<Object>map(word -> tokens.containsKey(word) ? tokens.get(word) : word)
                        .toList();
        Attempt attempt =
                new Attempt(
                        new Request(
                                Request.Priority.ACQUISITION,
                                words.get(0),
                                server.encode(words.get(1)),
                                arguments),
                        Scheduler.SYSTEM);
        server.send(List.of(attempt));
        return attempt;
    }

    private static void check(
            Attempt attempt, JSONObject step, Map<String, Long> tokens, String where) {
        String code =
                attempt.outcome
                        .handle((reply, failure) -> failure == null ? "" : Errors.code(failure))
                        .join();
        assertEquals(step.optString("error"), code, where);
        if (step.has("info")) {
            LockState state = LockState.decode(attempt.request.key(), attempt.outcome.join());
            List<String> holders =
                    state.holders().stream()
                            .map(each -> Replies.text(each.owner()))
                            .sorted()
                            .toList();
            assertEquals(
                    step.getJSONObject("info").toMap(),
                    Map.of(
                            "holders",
                            holders,
                            "shared",
                            state.isShared(),
                            "waiters",
                            (int) state.waiters()),
                    where);
        } else if (step.opt("reply") instanceof String name) {
            long newest = tokens.values().stream().reduce(0L, Math::max);
            long token = assertInstanceOf(Long.class, attempt.outcome.join(), where);
            assertTrue(tokens.containsKey(name) || token > newest, where);
            assertEquals(tokens.computeIfAbsent(name, first -> token), token, where);
        } else if (step.has("reply")) {
            assertEquals(
                    step.isNull("reply") ? null : step.getLong("reply"),
                    attempt.outcome.join(),
                    where);
        }
    }
}
