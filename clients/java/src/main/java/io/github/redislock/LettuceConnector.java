package io.github.redislock;

import io.github.redislock.internal.adapter.lettuce.LettuceAdapter;
import io.github.redislock.internal.api.BuiltInConnector;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import java.util.Objects;
import java.util.function.Supplier;

/**
 * Sends the commands of locks over a connection of Lettuce that the application shares with them.
 *
 * <pre>{@code
 * RedisLocks locks = new RedisLocks(new LettuceConnector(connection, client::connectPubSub));
 * }</pre>
 */
public final class LettuceConnector extends BuiltInConnector {
    /**
     * Creates a connector.
     *
     * @param connection to a server or a cluster. Its codec makes the keys, maybe with a prefix
     * @param connectPubSub opens a new connection each time: for notifications while a lock is
     *     contended, and, if it has the same URI as {@code connection}, for commands when that no
     *     longer reaches the primary
     */
    public LettuceConnector(
            StatefulConnection<String, ?> connection,
            Supplier<? extends StatefulRedisPubSubConnection<String, String>> connectPubSub) {
        super(
                LettuceAdapter.of(
                        Objects.requireNonNull(connection, "connection"),
                        Objects.requireNonNull(connectPubSub, "connectPubSub")::get));
    }
}
