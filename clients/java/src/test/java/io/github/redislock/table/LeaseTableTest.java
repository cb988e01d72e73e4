package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.transport.QuorumSession;
import io.github.redislock.internal.transport.ServerSession;
import io.github.redislock.internal.transport.Session;
import io.github.redislock.internal.transport.Transport;

import org.json.JSONArray;
import org.json.JSONObject;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.function.Predicate;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Runs the specification that all packages share. The README beside it describes the steps. */
class LeaseTableTest {
    private final JSONObject table =
            new JSONObject(Files.readString(Path.of("../conformance/leases.json")));

    LeaseTableTest() throws IOException {}

    private enum Way {
        ASYNC,
        HANDLE_OVER_JEDIS,
        SEVERAL,
        SEVERAL_OVER_JEDIS
    }

    @TestFactory
    Stream<DynamicTest> withoutBlocking() {
        return cases(Way.ASYNC, each -> !each.has("keys"));
    }

    @TestFactory
    Stream<DynamicTest> throughThePathForAFreeLock() {
        return cases(
                Way.HANDLE_OVER_JEDIS, each -> !each.has("keys") && !each.optBoolean("quorum"));
    }

    /** A case for one key is one for a list of one. */
    @TestFactory
    Stream<DynamicTest> throughSeveralKeys() {
        return cases(Way.SEVERAL, this::suitsSeveralKeys);
    }

    @TestFactory
    Stream<DynamicTest> throughSeveralKeysAndThePathForAFreeLock() {
        return cases(
                Way.SEVERAL_OVER_JEDIS, each -> each.has("keys") && !each.optBoolean("quorum"));
    }

    private Stream<DynamicTest> cases(Way way, Predicate<JSONObject> applies) {
        return objects(table.getJSONArray("cases"))
                .filter(applies)
                .map(each -> DynamicTest.dynamicTest(each.getString("name"), () -> run(way, each)));
    }

    private boolean suitsSeveralKeys(JSONObject tableCase) {
        JSONObject settings = settingsOf(tableCase);
        return settings.getBoolean("renew")
                && settings.getLong("hold_at_least") == 0
                && !settings.getBoolean("shared")
                && settings.isNull("limit")
                && settings.isNull("hold_at_most")
                && stepsOf(tableCase).noneMatch(step -> step.optString("call").equals("extend"));
    }

    private void run(Way way, JSONObject tableCase) throws Exception {
        boolean usesJedis = way == Way.HANDLE_OVER_JEDIS || way == Way.SEVERAL_OVER_JEDIS;
        FakeScheduler scheduler = new FakeScheduler(usesJedis);
        ScriptedAdapter script =
                new ScriptedAdapter(
                        scheduler, tableCase.optString("subscription").equals("refused"));
        script.info = tableCase.optBoolean("info") ? null : table.getJSONArray("info");
        ScriptedJedis jedis = usesJedis ? new ScriptedJedis(script, scheduler) : null;
        Session session =
                tableCase.optBoolean("quorum")
                        ? new QuorumSession(
                                IntStream.rangeClosed(1, tableCase.optInt("coordinators", 1))
                                        .mapToObj(
                                                number ->
                                                        new Transport(
                                                                script.coordinator(number),
                                                                scheduler))
                                        .toList())
                        : new ServerSession(new Transport(usesJedis ? jedis : script, scheduler));
        JSONObject settings = settingsOf(tableCase);
        List<String> keys =
                tableCase.optJSONArray("keys", new JSONArray("[k]")).toList().stream()
                        .map(String::valueOf)
                        .toList();
        Subject subject =
                switch (way) {
                    case ASYNC -> new AsyncSubject(session, settings);
                    case HANDLE_OVER_JEDIS ->
                            new HandleSubject(session, scheduler.threads, settings);
                    default -> new SeveralSubject(session, scheduler.threads, settings, keys);
                };
        Replay replay = new Replay(scheduler, script, subject, settings);
        Object where = "the start";
        try {
            for (JSONObject step : stepsOf(tableCase).toList()) {
                where = step;
                replay.take(step);
            }
            where = "the end";
            assertTrue(!usesJedis || jedis.directRequests.get() > 0, "the path was not taken");
            replay.finish();
        } catch (Exception | AssertionError failure) {
            throw new AssertionError(
                    way + ": " + tableCase.get("name") + ": " + where + ": " + failure, failure);
        }
    }

    private JSONObject settingsOf(JSONObject tableCase) {
        JSONObject settings = new JSONObject(table.getJSONObject("settings").toString());
        JSONObject own = tableCase.optJSONObject("settings", new JSONObject());
        own.keySet().forEach(name -> settings.put(name, own.get(name)));
        return settings;
    }

    private Stream<JSONObject> stepsOf(JSONObject tableCase) {
        JSONArray opening =
                table.getJSONObject("openings")
                        .optJSONArray(tableCase.optString("opening"), new JSONArray());
        return Stream.concat(objects(opening), objects(tableCase.getJSONArray("steps")));
    }

    static Stream<JSONObject> objects(JSONArray array) {
        return IntStream.range(0, array.length()).mapToObj(array::getJSONObject);
    }
}
