package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.lettuce.LettuceAdapter;
import io.github.redislock.internal.protocol.Request;
import io.github.redislock.internal.runtime.Scheduler;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.Transport;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.event.command.CommandListener;
import io.lettuce.core.event.command.CommandStartedEvent;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.lettuce.core.tracing.Tracing;
import io.netty.channel.Channel;
import io.netty.channel.ChannelHandlerContext;
import io.netty.channel.ChannelOutboundHandlerAdapter;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.OptionalLong;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Blocking calls that meet on a connection of Lettuce share a write. */
@Timeout(120)
class LettuceWritesTest {
    private final ServerProcess server = new ServerProcess();
    private final AtomicInteger flushes = new AtomicInteger();
    private final Queue<Thread> observed = new ConcurrentLinkedQueue<>();
    private final ClientResources.Builder resources =
            ClientResources.builder()
                    .nettyCustomizer(
                            new NettyCustomizer() {
                                @Override
                                public void afterChannelInitialized(Channel opened) {
                                    channel = opened;
                                    opened.pipeline().addFirst(new FlushCounter());
                                }
                            });
    private volatile Channel channel;
    private RedisClient client;
    private StatefulRedisConnection<String, String> connection;
    private Adapter adapter;
    private Transport transport;

    LettuceWritesTest() throws Exception {
        // This constructor exists to declare the exception of the field initializer.
    }

    private final class FlushCounter extends ChannelOutboundHandlerAdapter {
        @Override
        public void flush(ChannelHandlerContext context) {
            flushes.incrementAndGet();
            context.flush();
        }
    }

    @AfterEach
    void close() {
        client.shutdown();
        client.getResources().shutdown();
        server.close();
    }

    @Test
    void requestsBehindTheFirstShareOneWrite() {
        connect();
        releaseAtOnce(50);
        assertEquals(2, flushes.get());
    }

    @Test
    void aReleaseDoesNotPassTheApplicationsEarlierCommand() throws Exception {
        connect();
        server.call("LOCK.ACQUIRE k owner 600000");
        var exists =
                whileTheEventLoopIsBusy(() -> {
                    release("first");
                    release("second");
                    var early = connection.async().exists("k").toCompletableFuture();
                    return early.thenCombine(release("k"), List::of);
                });
        assertEquals(List.of(1L, 1L), exists.get());
    }

    @Test
    void theApplicationsLaterCommandDoesNotPassAnAsynchronousRelease() throws Exception {
        connect();
        server.call("LOCK.ACQUIRE k owner 600000");
        var exists =
                whileTheEventLoopIsBusy(() -> {
                    release("first");
                    release("k", Caller.NONE);
                    return connection.async().exists("k");
                });
        assertEquals(0L, exists.get());
    }

    @Test
    void aRequestStaysOutOfATransactionThatBeginsWhileItIsGathered() throws Exception {
        connect();
        var gathered =
                whileTheEventLoopIsBusy(() -> {
                    release("first");
                    var second = release("second");
                    connection.async().multi();
                    return second;
                });
        assertTrue(adapter.isUnanswered(gathered.handle((reply, failure) -> failure).get()));
        assertTrue(connection.sync().exec().isEmpty());
    }

    @Test
    void aListenerSeesEachCommandOnItsCallersThread() {
        connect(
                new CommandListener() {
                    @Override
                    public void commandStarted(CommandStartedEvent event) {
                        observed.add(Thread.currentThread());
                    }
                });
        assertObservedHere();
    }

    @Test
    void aTracerTakesEachContextFromItsCallersThread() {
        InvocationHandler tracer =
                (proxy, method, arguments) -> {
                    if (method.getName().equals("initialTraceContextProvider")) {
                        observed.add(Thread.currentThread());
                    }
                    return method.getName().equals("isEnabled")
                            ? Boolean.TRUE
                            : method.invoke(Tracing.disabled(), arguments);
                };
        Class<?>[] types = {Tracing.class};
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        resources.tracing((Tracing) Proxy.newProxyInstance(loader, types, tracer));
        connect();
        assertObservedHere();
    }

    private void assertObservedHere() {
        observed.clear();
        releaseAtOnce(3);
        assertEquals(3, observed.stream().filter(Thread.currentThread()::equals).count());
    }

    private void connect(CommandListener... listeners) {
        client =
                RedisClient.create(
                        resources.build(), RedisURI.create(ServerProcess.HOST, server.port));
        Stream.of(listeners).forEach(client::addListener);
        connection = client.connect();
        adapter = LettuceAdapter.of(connection, client::connectPubSub);
        transport = new Transport(adapter, Scheduler.SYSTEM);
        flushes.set(0);
    }

    private void releaseAtOnce(int count) {
        whileTheEventLoopIsBusy(() -> Stream.generate(() -> release("k")).limit(count).toList())
                .forEach(CompletableFuture::join);
    }

    private <T> T whileTheEventLoopIsBusy(Supplier<T> work) {
        CompletableFuture<Void> done = new CompletableFuture<>();
        channel.eventLoop().execute(done::join);
        try {
            return work.get();
        } finally {
            done.complete(null);
        }
    }

    private CompletableFuture<Object> release(String name) {
        return release(name, transport.newCaller());
    }

    private CompletableFuture<Object> release(String name, Caller caller) {
        Request request = Request.release(adapter.encode(name), "owner", OptionalLong.empty());
        return transport.send(request, caller).outcome;
    }
}
