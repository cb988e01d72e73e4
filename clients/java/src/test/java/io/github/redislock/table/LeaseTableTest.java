package io.github.redislock.table;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.json.JSONArray;
import org.json.JSONObject;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Runs the specification that all packages share. The README beside it describes the steps. */
class LeaseTableTest {
    @TestFactory
    Stream<DynamicTest> cases() throws IOException {
        JSONObject table = new JSONObject(Files.readString(Path.of("../conformance/leases.json")));
        return objects(table.getJSONArray("cases"))
                .map(
                        each ->
                                DynamicTest.dynamicTest(
                                        each.getString("name"), () -> run(table, each)));
    }

    private static void run(JSONObject table, JSONObject tableCase) {
        JSONObject settings = new JSONObject(table.getJSONObject("settings").toString());
        JSONObject own = tableCase.optJSONObject("settings", new JSONObject());
        own.keySet().forEach(name -> settings.put(name, own.get(name)));
        Replay replay =
                new Replay(
                        settings,
                        tableCase.optBoolean("quorum") ? tableCase.optInt("coordinators", 1) : 0,
                        tableCase.optString("subscription").equals("refused"));
        JSONArray opening =
                table.getJSONObject("openings")
                        .optJSONArray(tableCase.optString("opening"), new JSONArray());
        for (JSONObject step :
                Stream.concat(objects(opening), objects(tableCase.getJSONArray("steps")))
                        .toList()) {
            try {
                replay.take(step);
            } catch (Exception | AssertionError failure) {
                throw new AssertionError(
                        tableCase.get("name") + ": " + step + ": " + failure, failure);
            }
        }
        assertEquals(List.of(), replay.leftOver(), tableCase.getString("name"));
    }

    private static Stream<JSONObject> objects(JSONArray array) {
        return IntStream.range(0, array.length()).mapToObj(array::getJSONObject);
    }
}
