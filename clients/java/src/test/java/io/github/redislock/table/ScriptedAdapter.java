package io.github.redislock.table;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Replies;
import io.github.redislock.internal.protocol.Request;

import org.json.JSONArray;
import org.json.JSONObject;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Stands in for a Redis client: records requests, and answers them as a case says. */
final class ScriptedAdapter implements Adapter, Adapter.Server, BlockingConnection.Source {
    private static final Pattern ID = Pattern.compile("[0-9a-f]{32}");

    record Sent(String text, long time, Attempt attempt) {
        @Override
        public String toString() {
            return "%s at %.1f ms".formatted(text, time / 1e6);
        }
    }

    /** The requests that no step or rule has taken. */
    final Deque<Sent> requests = new ArrayDeque<>();

    JSONArray rules = new JSONArray();

    private final FakeScheduler scheduler;
    private final boolean refusesSubscriptions;
    private final List<String> ids = new ArrayList<>();
    private Subscription subscription;

    ScriptedAdapter(FakeScheduler scheduler, boolean refusesSubscriptions) {
        this.scheduler = scheduler;
        this.refusesSubscriptions = refusesSubscriptions;
    }

    static void answer(Attempt attempt, JSONObject answer) {
        if (answer.has("reply")) {
            attempt.complete(decode(answer.get("reply")), null);
        } else if (answer.has("error")) {
            attempt.fail(new RuntimeException(answer.getString("error")));
        } else if (answer.has("broken")) {
            attempt.fail(new UncheckedIOException(new IOException("connection reset")));
        }
    }

    void publish(String text) {
        subscription.onMessage.accept(
                Pattern.compile("id(\\d)")
                        .matcher(text)
                        .replaceAll(id -> ids.get(Integer.parseInt(id.group(1)) - 1)));
    }

    /** Breaks the subscriber's connection, which Lettuce makes anew by itself. */
    void resubscribe() {
        subscription.confirm();
    }

    @Override
    public Server route(Key key) {
        return this;
    }

    @Override
    public Style style() {
        return Style.NON_BLOCKING;
    }

    @Override
    public void send(List<Attempt> attempts) {
        attempts.forEach(this::receive);
    }

    @Override
    public BlockingConnection openBlocking() {
        return this::receive;
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return failure instanceof UncheckedIOException;
    }

    @Override
    public void subscribe(Subscription wanted) {
        if (refusesSubscriptions) {
            throw new RuntimeException("NOPERM this user has no permissions to access the channel");
        }
        subscription = wanted;
        wanted.pingWith(wanted::heard);
        wanted.confirm();
    }

    private void receive(Attempt attempt) {
        Request request = attempt.request;
        String words =
                request.encodeAfterKey().stream()
                        .map(word -> " " + Replies.text(word))
                        .collect(
                                Collectors.joining(
                                        "", request.command() + " " + request.key().name(), ""));
        String text =
                ID.matcher(words.replaceAll("redis-lock:[0-9a-f]{32}", "channel"))
                        .replaceAll(id -> nameOf(id.group()));
        for (int index = 0; index < rules.length(); index++) {
            JSONObject rule = rules.getJSONObject(index);
            if (text.matches(rule.getString("request"))) {
                scheduler.execute(() -> answer(attempt, rule));
                return;
            }
        }
        requests.add(new Sent(text, scheduler.elapsed(), attempt));
    }

    private String nameOf(String id) {
        if (!ids.contains(id)) {
            ids.add(id);
        }
        return "id" + (ids.indexOf(id) + 1);
    }

    private static Object decode(Object reply) {
        if (reply instanceof JSONArray array) {
            return array.toList().stream().map(ScriptedAdapter::decode).toList();
        }
        if (reply instanceof String text) {
            return text.getBytes(StandardCharsets.UTF_8);
        }
        return reply instanceof Number number ? number.longValue() : null;
    }
}
