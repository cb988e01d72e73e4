package io.github.redislock;

import java.time.Duration;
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
    final Backend backend;
    final ThreadLocal<ThreadHolds> threads = ThreadLocal.withInitial(ThreadHolds::new);

    private final List<RedisConnector> connectors;
    private final Set<Acquisition> unsettled = ConcurrentHashMap.newKeySet();

    public RedisLocks(RedisConnector redis) {
        this(ServerBackend.of(Objects.requireNonNull(redis, "redis")), List.of(redis));
    }

    private RedisLocks(Backend backend, List<RedisConnector> connectors) {
        this.backend = backend;
        this.connectors = connectors;
    }

    /**
     * Returns locks that are held on a majority of independent servers (Redlock). They have no
     * permits, guarded writes or deadlock detection.
     *
     * @param coordinators a connector of this package for each server with the quorum module.
     *     Requests go to the first, and to the next when one fails
     */
    public static RedisLocks quorum(List<? extends RedisConnector> coordinators) {
        List<RedisConnector> connectors = List.copyOf(coordinators);
        return new RedisLocks(new QuorumBackend(connectors), connectors);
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
                new Terms(Objects.requireNonNull(options, "options"), false, Duration.ZERO));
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
     * Takes over a lock that {@link LockHandle#export()} has written, in any process or language,
     * and starts its lease anew. Resume a handle only once: the server cannot tell two such holders
     * apart.
     *
     * @throws LockException.Lost if the lock has expired or was released
     * @throws IllegalArgumentException if the string is not a handle for this kind of locks
     */
    public LockHandle resume(String handle) {
        return new LockHandle(
                backend, ExportedLock.resume(backend, Objects.requireNonNull(handle, "handle")));
    }

    /** Asks the server whether a lock is held, by whom, and for how long. */
    public LockInfo inspect(String key) {
        backend.requireBuiltInConnector("inspect");
        return Inspection.inspect(backend, backend.encode(Objects.requireNonNull(key, "key")));
    }

    /**
     * Ends a grant that was inspected, and never one with a later token. Its holder works on until
     * its next renewal.
     *
     * @return whether the server confirmed the release
     */
    public boolean forceRelease(LockHolder holder) {
        backend.requireBuiltInConnector("forceRelease");
        return Inspection.forceRelease(backend, Objects.requireNonNull(holder, "holder"));
    }

    /**
     * Fails the threads that wait, now or later, with {@link LockException.Closed}, gives up their
     * places, and ends the subscription. This takes a second at most. The Redis client stays open,
     * and locks stay held until they are unlocked.
     */
    @Override
    public void close() {
        long deadline = System.nanoTime() + (backend.isEventLoop() ? 0 : Protocol.GRACE);
        List<CompletableFuture<Void>> cleanUps = new ArrayList<>(List.of(backend.stopWaiting()));
        for (Acquisition acquisition : unsettled) {
            acquisition.abort(new LockException.Closed(null));
            cleanUps.add(acquisition.settled);
        }
        Scheduler.await(
                CompletableFuture.allOf(cleanUps.toArray(CompletableFuture<?>[]::new)),
                deadline - System.nanoTime());
        for (Transport transport : backend.transports()) {
            Scheduler.await(transport.close(), deadline - System.nanoTime());
        }
        connectors.forEach(RedisConnector::close);
    }

    /** Starts an acquisition that waits for some nanoseconds. */
    Acquisition acquire(String key, String owner, Terms terms, long wait) {
        Acquisition acquisition = backend.newAcquisition(backend.encode(key), owner, terms, wait);
        unsettled.add(acquisition);
        acquisition.settled.thenRun(() -> unsettled.remove(acquisition));
        acquisition.start();
        return acquisition;
    }
}
