package io.github.redislock.internal.adapter.lettuce;

import io.github.redislock.internal.adapter.Adapter;
import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.adapter.SetUp;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Scheduler;
import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;

/**
 * Lettuce with one primary, possibly under Sentinel.
 *
 * <p>Lettuce asks Sentinel or DNS only when it connects, so a connection stays with a silent or
 * demoted primary. Cutting the application's connection would make Lettuce repeat the application's
 * commands. Requests therefore move to a replacement, which only locks use.
 */
final class LettuceServerAdapter extends LettuceAdapter
        implements Adapter.Server, BlockingConnection.Source {
    private final StatefulConnection<String, ?> shared;
    private final LettuceOutbox sharedOutbox;
    private final Optional<String> uri;

    /** Only a master/replica connection has it. */
    private final Optional<RedisClient> masterReplicaClient;

    private final AtomicLong lookups = new AtomicLong();
    private volatile LettuceOutbox current;
    private long currentLookup;

    LettuceServerAdapter(
            StatefulConnection<String, ?> shared,
            Supplier<StatefulRedisPubSubConnection<String, String>> connectPubSub) {
        super(shared, connectPubSub);
        this.shared = shared;
        sharedOutbox = new LettuceOutbox(shared, commands);
        current = sharedOutbox;
        // A connection that does not reconnect forgets its URI when it breaks.
        uri = LettuceInternals.uri(shared);
        masterReplicaClient = LettuceInternals.masterReplicaClient(shared);
        // An unsupported version is to fail now, and not at the first failover.
        LettuceInternals.database(shared);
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
        (isClosed() ? sharedOutbox : current).send(attempts);
    }

    /** Only the primary notifies, and {@code connectPubSub} may lead to any of the servers. */
    @Override
    public void subscribe(Subscription subscription) {
        Optional<RedisURI> primary = LettuceInternals.primary(shared);
        if (primary.isEmpty() || masterReplicaClient.isEmpty()) {
            super.subscribe(subscription);
            return;
        }
        subscribe(
                subscription,
                masterReplicaClient.get().connectPubSub(primary.get()),
                () -> primary.equals(LettuceInternals.primary(shared)));
    }

    @Override
    public boolean isReconnecting() {
        Object connection = current.connection;
        return connection instanceof RedisChannelHandler<?, ?> handler
                && !handler.isOpen()
                && !isClosed();
    }

    @Override
    public void findPrimary() {

        Optional<Integer> database = LettuceInternals.database(shared);
        if (uri.isEmpty() || database.isEmpty()) {
            // A master/replica connection has no single URI, and follows the primary by itself.
            return;
        }
        long lookup = lookups.incrementAndGet();
        StatefulRedisPubSubConnection<String, String> replacement = connectPubSub.get();
        boolean isUsed = false;
        try {
            // Another server or database would grant a held lock a second time.
            if (uri.equals(LettuceInternals.uri(replacement))) {
                if (!database.equals(LettuceInternals.database(replacement))) {
                    replacement.sync().select(database.get());
                }
                LettuceOutbox outbox = new LettuceOutbox(replacement, commands);
                isUsed = switchTo(outbox, lookup, Protocol.ATTEMPT_TIMEOUT);
            }
        } finally {
            if (!isUsed) {
                close(replacement);
            }
        }
    }

    @Override
    public BlockingConnection openBlocking() {
        StatefulConnection<String, String> connection = connectPubSub.get();
        return SetUp.orClose(() -> close(connection), () -> asBlocking(connection));
    }

    private BlockingConnection asBlocking(StatefulConnection<String, String> connection) {
        // Another server might coordinate another quorum.
        Optional<String> opened = LettuceInternals.uri(connection);
        if (uri.isPresent() && opened.isPresent() && !uri.equals(opened)) {
            throw BlockingConnection.unsupported();
        }
        connection.setTimeout(Duration.ZERO);
        return new Blocking(connection, commands);
    }

    /** The shared connection may still be with the old primary. */
    @Override
    public boolean staysConnected() {
        return current != sharedOutbox;
    }

    @Override
    public void disconnect() {
        switchTo(sharedOutbox, lookups.incrementAndGet(), 0);
    }

    /**
     * Switches unless a later lookup was faster. The delay lets requests on the previous connection
     * finish.
     */
    private synchronized boolean switchTo(LettuceOutbox outbox, long lookup, long closeDelay) {
        if (lookup < currentLookup) {
            return false;
        }
        StatefulConnection<String, ?> previous = current.connection;
        current = outbox;
        currentLookup = lookup;
        if (previous != shared && previous != outbox.connection) {
            if (closeDelay == 0) {
                closeAndWait(previous);
            } else {
                Scheduler.SYSTEM.after(closeDelay, () -> close(previous));
            }
        }
        return true;
    }

    private record Blocking(StatefulConnection<String, ?> connection, LettuceCommands commands)
            implements BlockingConnection {
        @Override
        public void send(Attempt attempt) {
            commands.dispatch(connection, attempt).whenComplete(attempt::complete);
            attempt.failWhen(() -> !connection.isOpen());
        }

        @Override
        public boolean isOpen() {
            return connection.isOpen();
        }

        @Override
        public void close() {
            closeAndWait(connection);
        }
    }
}
