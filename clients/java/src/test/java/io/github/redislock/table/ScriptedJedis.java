package io.github.redislock.table;

import io.github.redislock.FakeSocket;
import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.SocketTimeoutException;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Routes the requests that a caller sends on its own thread through the real Jedis adapter and
 * Jedis, over sockets that follow the script. Other requests go straight to the script, because it
 * may answer them out of order, which a pipeline cannot do.
 */
final class ScriptedJedis implements Adapter, Adapter.Server {
    private static final Request WARM_UP =
            new Request(Request.Priority.RELEASE, "ECHO", new Key("", new byte[0]), List.of());

    final AtomicInteger directRequests = new AtomicInteger();

    private final ScriptedAdapter script;
    private final FakeScheduler scheduler;
    private final Adapter jedis = FakeSocket.adapterOver(Wire::new);

    /**
     * Whether the script has broken the connection. The Jedis adapter then repeats the request
     * immediately, and that repeat must fail too.
     */
    private volatile boolean isBroken;

    ScriptedJedis(ScriptedAdapter script, FakeScheduler scheduler) {
        this.script = script;
        this.scheduler = scheduler;
    }

    @Override
    public Server route(Key key) {
        return this;
    }

    @Override
    public Style style() {
        return Style.BLOCKING_PIPELINE;
    }

    @Override
    public boolean isPrompt() {
        return true;
    }

    @Override
    public Optional<Runnable> sendDirect(Attempt attempt) {
        isBroken = false;
        Server server = jedis.route(attempt.request.key());
        // sendDirect needs an idle connection, so open one with a dummy request.
        server.send(List.of(new Attempt(WARM_UP, scheduler)));
        directRequests.incrementAndGet();
        return server.sendDirect(attempt);
    }

    @Override
    public void send(List<Attempt> attempts) {
        script.send(attempts);
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return script.isUnanswered(failure) || jedis.isUnanswered(failure);
    }

    @Override
    public void subscribe(Subscription subscription) {
        script.subscribe(subscription);
    }

    private final class Wire extends FakeSocket {
        private final Queue<CompletableFuture<Object>> replies = new ConcurrentLinkedQueue<>();

        @Override
        protected void onRequest(List<String> words) throws IOException {
            if (isBroken) {
                throw new IOException("connection reset");
            }
            if (words.get(0).equals(WARM_UP.command())) {
                replies.add(CompletableFuture.completedFuture(null));
                return;
            }
            Attempt attempt =
                    new Attempt(
                            new Request(
                                    Request.Priority.ACQUISITION,
                                    words.get(0),
                                    script.encode(words.get(1)),
                                    List.copyOf(words.subList(2, words.size()))),
                            scheduler);
            replies.add(attempt.outcome);
            script.send(List.of(attempt));
        }

        @Override
        protected String nextReply(int timeoutMillis) throws IOException {
            scheduler
                    .within(replies.element(), TimeUnit.MILLISECONDS.toNanos(timeoutMillis))
                    .join();
            if (!replies.element().isDone()) {
                throw new SocketTimeoutException("Read timed out");
            }
            try {
                Object reply = replies.remove().join();
                return reply == null ? "$-1\r\n" : ":" + reply + "\r\n";
            } catch (CompletionException failed) {
                if (failed.getCause() instanceof UncheckedIOException broken) {
                    isBroken = true;
                    throw broken.getCause(); // NOPMD: a socket throws it bare
                }
                return "-" + failed.getCause().getMessage() + "\r\n";
            }
        }
    }
}
