package io.github.redislock.internal.api;

import java.lang.ref.Reference;
import java.lang.ref.WeakReference;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;

/**
 * The {@link ThreadHolds} of each thread. A plain thread-local would let a container's thread keep
 * the application's class loader for ever, so here the thread has only a weak reference.
 */
public final class PerThread {
    /** An entry goes when its thread has ended, since nothing else refers to its key. */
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
