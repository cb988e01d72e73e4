package io.github.redislock.testing;

import io.github.redislock.internal.adapter.memory.MemoryAdapter;
import io.github.redislock.internal.api.BuiltInConnector;

import java.util.List;
import java.util.Objects;

/**
 * Locks in memory, for tests. It takes the place of a connector, so code that locks runs unchanged.
 *
 * <pre>{@code
 * MemoryServer server = new MemoryServer();
 * RedisLocks locks = new RedisLocks(server);
 * }</pre>
 *
 * <p>Several {@code RedisLocks} on one server act as several processes. Two servers share nothing,
 * and neither needs closing. A guarded write throws {@link UnsupportedOperationException}.
 */
public final class MemoryServer extends BuiltInConnector {
    private final MemoryAdapter adapter;

    public MemoryServer() {
        this(new MemoryAdapter());
    }

    private MemoryServer(MemoryAdapter adapter) {
        super(adapter);
        this.adapter = adapter;
    }

    /**
     * Lets somebody else hold the key exclusively, until {@link #revoke}.
     *
     * @throws IllegalStateException if the key is held
     */
    public void occupy(String key) {
        adapter.occupy(Objects.requireNonNull(key, "key"));
    }

    /**
     * Ends every hold on the key, and hands it to the next waiter. When this returns the holders
     * know of their loss, and their {@code onLost} tasks and listeners have run, unless those take
     * over a second.
     *
     * @throws IllegalStateException if nobody holds the key
     */
    public void revoke(String key) {
        adapter.revoke(Objects.requireNonNull(key, "key"));
    }

    /** While this is false, every request fails as with a refused connection, and leases expire. */
    public void setReachable(boolean reachable) {
        adapter.setReachable(reachable);
    }

    /** Returns the keys that are held now, sorted. */
    public List<String> heldKeys() {
        return adapter.heldKeys();
    }
}
