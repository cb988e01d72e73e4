package io.github.redislock.internal.api;

import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.protocol.Protocol;

import java.lang.management.ManagementFactory;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * What one thread holds, and the owner by which the server knows the thread and finds its
 * deadlocks.
 */
public final class ThreadHolds {
    /** The process id and the host, for operators who look for a holder. */
    private static final String PROCESS = ManagementFactory.getRuntimeMXBean().getName();

    /**
     * A lease, the limit with which it was granted, and the limit of each entry that has yet to be
     * unlocked.
     */
    public record Hold(Lease lease, int grantedLimit, List<Integer> entries) {}

    public final Map<String, Hold> byKey = new HashMap<>();

    /** The entries into each lock on several keys, the innermost first. */
    public final Map<List<String>, Deque<HoldGroup>> groups = new HashMap<>();

    private String name;

    /** Returns an owner that is no thread's. */
    public static String newOwner(String prefix) {
        return prefix + newName();
    }

    private static String newName() {
        return PROCESS + ":" + Protocol.randomId();
    }

    public String owner(String prefix) {
        if (name == null) {
            name = newName();
        }
        return prefix + name;
    }

    /**
     * Takes a new owner, because the server may still have a place or a grant of the old one. It
     * would take the next request for one that waits for itself.
     */
    public void changeOwner() {
        name = null;
    }
}
