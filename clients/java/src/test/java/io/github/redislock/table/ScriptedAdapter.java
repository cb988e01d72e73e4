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
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Stands in for a Redis client: records requests, and answers them as a case says. */
final class ScriptedAdapter implements Adapter, Adapter.Server, BlockingConnection.Source {
    private static final Pattern ID = Pattern.compile("[0-9a-f]{32}");

    /** The owner that the public classes give to a thread or a handle. */
    private static final Pattern OWNER = Pattern.compile("\\d+@\\S*?:" + ID);

    record Sent(String text, long time, int coordinator, Attempt attempt) {
        @Override
        public String toString() {
            return "%s at %.1f ms".formatted(text, time / 1e6);
        }
    }

    /** The requests that no step or rule has taken. */
    final Deque<Sent> requests = new ConcurrentLinkedDeque<>();

    /** Requests over a connection that owes a reply, which they would take for theirs. */
    final List<Request> sentTooEarly = new CopyOnWriteArrayList<>();

    volatile JSONArray rules = new JSONArray();
    volatile boolean isClosed;

    /** The reply to every {@code LOCK.INFO}, or null if that is a request like any other. */
    volatile JSONArray info;

    private final FakeScheduler scheduler;
    private final boolean refusesSubscriptions;
    private final List<String> ids = new ArrayList<>();
    private final Set<Attempt> answered = ConcurrentHashMap.newKeySet();
    private volatile Subscription subscription;

    ScriptedAdapter(FakeScheduler scheduler, boolean refusesSubscriptions) {
        this.scheduler = scheduler;
        this.refusesSubscriptions = refusesSubscriptions;
    }

    /** Returns the adapter of one of several coordinators that share this script. */
    Adapter coordinator(int number) {
        return new Coordinator(number);
    }

    void answer(Attempt attempt, JSONObject answer) {
        if (answer.has("reply") || answer.has("error")) {
            answered.add(attempt);
        }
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
        attempts.forEach(attempt -> receive(attempt, 1));
    }

    @Override
    public BlockingConnection openBlocking() {
        return new Line(1);
    }

    @Override
    public boolean isClosed() {
        return isClosed;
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

    private synchronized void receive(Attempt attempt, int coordinator) {
        Request request = attempt.request;
        if (info != null && request.command().equals("LOCK.INFO")) {
            scheduler.after(0, () -> answer(attempt, new JSONObject().put("reply", info)));
            return;
        }
        String words =
                request.encodeAfterKey().stream()
                        .map(word -> " " + Replies.text(word))
                        .collect(
                                Collectors.joining(
                                        "", request.command() + " " + request.key().name(), ""));
        String text =
                ID.matcher(
                                OWNER.matcher(words)
                                        .replaceAll("o")
                                        .replaceAll("redis-lock:" + ID, "channel"))
                        .replaceAll(id -> nameOf(id.group()));
        for (int index = 0; index < rules.length(); index++) {
            JSONObject rule = rules.getJSONObject(index);
            if (text.matches(rule.getString("request"))) {
                scheduler.after(0, () -> answer(attempt, rule));
                return;
            }
        }
        requests.add(new Sent(text, scheduler.elapsed(), coordinator, attempt));
    }

    private String nameOf(String id) {
        if (!ids.contains(id)) {
            ids.add(id);
        }
        return "id" + (ids.indexOf(id) + 1);
    }

    private static Object decode(Object reply) {
        if (reply instanceof JSONArray array) {
            return decode(array.toList());
        }
        if (reply instanceof List<?> list) {
            return list.stream().map(ScriptedAdapter::decode).toList();
        }
        if (reply instanceof String text) {
            return text.getBytes(StandardCharsets.UTF_8);
        }
        return reply instanceof Number number ? number.longValue() : null;
    }

    private final class Line implements BlockingConnection {
        private final int coordinator;
        private volatile Attempt last;

        Line(int coordinator) {
            this.coordinator = coordinator;
        }

        @Override
        public void send(Attempt attempt) {
            if (last != null && !answered.contains(last) && !last.arrival.isDone()) {
                sentTooEarly.add(attempt.request);
            }
            last = attempt;
            receive(attempt, coordinator);
        }
    }

    private final class Coordinator implements Adapter, BlockingConnection.Source {
        private final int number;

        Coordinator(int number) {
            this.number = number;
        }

        @Override
        public BlockingConnection openBlocking() {
            return new Line(number);
        }

        @Override
        public boolean isUnanswered(Throwable failure) {
            return ScriptedAdapter.this.isUnanswered(failure);
        }

        @Override
        public Server route(Key key) {
            throw new AssertionError("a quorum has connections of its own");
        }

        @Override
        public void subscribe(Subscription wanted) {
            throw new AssertionError("a quorum sends no notifications");
        }
    }
}
