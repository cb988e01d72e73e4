package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.BlockingConnection;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;

import redis.clients.jedis.util.Pool;

import java.util.function.Supplier;

/**
 * Jedis with one primary. Under Sentinel, the client replaces its pool when it hears of a failover.
 */
final class JedisServerAdapter extends JedisAdapter implements BlockingConnection.Source {
    private final Supplier<Pool<?>> currentPool;

    JedisServerAdapter(Supplier<Pool<?>> currentPool, JedisCommands commands) {
        super(commands);
        this.currentPool = currentPool;
    }

    @Override
    JedisNode nodeOfKey(Key key) {
        return nodeOf(currentPool.get());
    }

    @Override
    public void subscribe(Subscription subscription) {
        nodeOf(currentPool.get()).subscribe(subscription);
    }

    /** New connections follow a name or a proxy that has moved to another server. */
    @Override
    public void findPrimary() {
        disconnect();
    }

    @Override
    public boolean isClosed() {
        // A failover closes a pool too, but only after replacing it.
        Pool<?> pool = currentPool.get();
        return pool.isClosed() && pool == currentPool.get();
    }

    @Override
    public BlockingConnection openBlocking() {
        return new JedisBlockingConnection(nodeOf(currentPool.get()).open(), commands);
    }
}
