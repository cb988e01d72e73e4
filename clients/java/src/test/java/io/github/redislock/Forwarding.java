package io.github.redislock;

import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** An application's own connector, which does not block in {@code send}. */
record Forwarding(RedisConnector inner) implements RedisConnector {
    @Override
    public CompletableFuture<Long> send(
            String command, String key, String owner, Object... arguments) {
        return inner.send(command, key, owner, arguments);
    }

    @Override
    public boolean isUnanswered(Throwable failure) {
        return inner.isUnanswered(failure);
    }

    @Override
    public void subscribe(String channel, Runnable onSubscribed, Consumer<String> onMessage) {
        inner.subscribe(channel, onSubscribed, onMessage);
    }

    @Override
    public void close() {
        inner.close();
    }
}
