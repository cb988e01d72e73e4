package io.github.redislock.internal.api;

import java.lang.ref.Reference;
import java.lang.ref.WeakReference;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;

/**
 * Stores the {@link ThreadHolds} of each thread. The thread-local holds only a weak reference. With
 * a strong one, a pooled thread of a servlet container would keep the application's class loader
 * alive after the application is undeployed.
 */
public final class PerThread {
    /**
     * Keeps each {@link ThreadHolds} alive while its thread lives. Only the thread-local refers to
     * an entry's key, so the entry is collected after the thread has ended.
     */
    private final Map<Reference<ThreadHolds>, ThreadHolds> all =
            Collections.synchronizedMap(new WeakHashMap<>());

    private final ThreadLocal<Reference<ThreadHolds>> own = ThreadLocal.withInitial(this::add);

    public ThreadHolds get() {
        try {
            return own.get().get();
        } finally {
            Reference.reachabilityFence(this);
        }
    }

    private Reference<ThreadHolds> add() {
        ThreadHolds holds = new ThreadHolds();
        Reference<ThreadHolds> reference = new WeakReference<>(holds);
        all.put(reference, holds);
        return reference;
    }
}
