package io.github.redislock;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The locks of a process. Create one of these for a Redis client, and keep it for as long as the
 * client.
 *
 * <pre>{@code
 * RedisLocks locks = new RedisLocks(new JedisConnector(jedis));
 * RedisLock lock = locks.get("order:17");
 * lock.lock();
 * try {
 *     ship(order, lock.token());
 * } finally {
 *     lock.unlock();
 * }
 * }</pre>
 */
public final class RedisLocks implements AutoCloseable {
    final Transport transport;
    final ThreadLocal<ThreadHolds> threads = ThreadLocal.withInitial(ThreadHolds::new);

    private final RedisConnector redis;
    private final Subscriber subscriber;
    private final Set<Acquisition> unsettled = ConcurrentHashMap.newKeySet();

    public RedisLocks(RedisConnector redis) {
        this.redis = Objects.requireNonNull(redis, "redis");
        transport =
                redis instanceof BuiltInConnector builtIn
                        ? builtIn.transport
                        : new Transport(new CustomAdapter(redis));
        subscriber = new Subscriber(transport);
    }

    /** Returns the lock of this name with the {@linkplain LockOptions#DEFAULT default options}. */
    public RedisLock get(String key) {
        return get(key, LockOptions.DEFAULT);
    }

    /**
     * Returns the lock of this name. It is the same lock each time, whatever the options are, but a
     * thread unlocks it with the {@linkplain LockOptions#limit() limit} with which it has locked
     * it.
     */
    public RedisLock get(String key, LockOptions options) {
        return new RedisLock(
                this,
                Objects.requireNonNull(key, "key"),
                Objects.requireNonNull(options, "options"));
    }

    /**
     * Returns the read/write lock of this name with the {@linkplain LockOptions#DEFAULT default
     * options}.
     */
    public RedisReadWriteLock getReadWriteLock(String key) {
        return getReadWriteLock(key, LockOptions.DEFAULT);
    }

    /** Returns the read/write lock of this name. The limit of the options does not count. */
    public RedisReadWriteLock getReadWriteLock(String key, LockOptions options) {
        return new RedisReadWriteLock(
                get(key, options.withShared()), get(key, options.withLimit(1)));
    }

    /**
     * Fails the threads that wait, now or later, with {@link LockException.Closed}, gives up their
     * places, and ends the subscription. This takes a second at most. The Redis client stays open,
     * and locks stay held until they are unlocked.
     */
    @Override
    public void close() {
        long deadline = System.nanoTime() + (transport.adapter.isEventLoop() ? 0 : Protocol.GRACE);
        List<CompletableFuture<Void>> cleanUps = new ArrayList<>(List.of(subscriber.close()));
        for (Acquisition acquisition : unsettled) {
            acquisition.abort(new LockException.Closed(null));
            cleanUps.add(acquisition.settled);
        }
        Scheduler.await(
                CompletableFuture.allOf(cleanUps.toArray(CompletableFuture<?>[]::new)),
                deadline - System.nanoTime());
        Scheduler.await(transport.close(), deadline - System.nanoTime());
        redis.close();
    }

    /** Starts an acquisition that waits for some nanoseconds. */
    Acquisition acquire(String key, String owner, LockOptions options, long wait) {
        Acquisition acquisition =
                new Acquisition(
                        transport, subscriber, transport.adapter.encode(key), owner, options, wait);
        unsettled.add(acquisition);
        acquisition.settled.thenRun(() -> unsettled.remove(acquisition));
        acquisition.start();
        return acquisition;
    }
}
