package io.github.redislock.internal.adapter.memory;

import io.github.redislock.internal.protocol.Protocol;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * The locks of a server, as docs/reference/commands.md describes them. It has no clock, thread or
 * mutex. Times are nanoseconds.
 *
 * <p>No reply gets lost in memory, so it remembers no releases.
 */
final class LockTable {
    private static final int MAX_PLACES_PER_OWNER = 100;
    private static final int MAX_PLACES_PER_KEY = 10_000;
    private static final long MEMORY = TimeUnit.SECONDS.toNanos(30);

    /** A request for a lock. The limit is 1 for an exclusive one. */
    record Ask(
            String key,
            String owner,
            String id,
            boolean isShared,
            long limit,
            long permits,
            long ttl) {
        List<String> name() {
            return List.of(key, owner, id);
        }
    }

    record Place(Ask ask, long end, String channel) {}

    static final class Hold {
        final Ask ask;
        final long token;
        final List<Runnable> onRevoked = new ArrayList<>();
        long end;

        private Hold(Ask ask, long token, long end) {
            this.ask = ask;
            this.token = token;
            this.end = end;
        }
    }

    private final Map<String, List<Hold>> holds = new HashMap<>();

    /** The places of each key that has any, by id and in order. */
    private final Map<String, Map<String, Place>> queues = new HashMap<>();

    /** Until when each request that has given up its place is refused, the oldest first. */
    private final Map<List<String>, Long> withdrawn = new LinkedHashMap<>();

    private final Consumer<Place> onGranted;
    private long lastToken;

    LockTable(Consumer<Place> onGranted) {
        this.onGranted = onGranted;
    }

    /** Ends what has expired, hands the lock over, and returns those who hold it then. */
    List<Hold> holders(String key, long now) {
        List<Hold> holders = holds.computeIfAbsent(key, free -> new ArrayList<>());
        holders.removeIf(hold -> now - hold.end >= 0);
        Map<String, Place> queue = queues.get(key);
        if (queue != null) {
            queue.values().removeIf(place -> now - place.end >= 0);
            while (!queue.isEmpty() && fits(queue.values().iterator().next().ask, holders)) {
                Place first = queue.remove(queue.keySet().iterator().next());
                // Its next request claims the grant, and sets the lease.
                holders.add(new Hold(first.ask, ++lastToken, first.end));
                onGranted.accept(first);
            }
            queues.remove(key, Map.of());
        }
        holds.remove(key, List.of());
        return List.copyOf(holders);
    }

    /** Returns the token if the lock is granted now, or was granted to this request before. */
    Optional<Long> acquire(Ask ask, long now) {
        Iterator<Long> ends = withdrawn.values().iterator();
        while (ends.hasNext() && now - ends.next() >= 0) {
            ends.remove();
        }
        if (withdrawn.containsKey(ask.name())) {
            throw new IllegalStateException("ENDED this request is over: it gave up its place");
        }
        List<Hold> holders = holders(ask.key, now);
        for (Hold hold : holders) {
            if (hold.ask.name().equals(ask.name())) {
                hold.end = now + ask.ttl;
                return Optional.of(hold.token);
            }
        }
        if (queues.containsKey(ask.key) || !fits(ask, holders)) {
            return Optional.empty();
        }
        holds.computeIfAbsent(ask.key, free -> new ArrayList<>())
                .add(new Hold(ask, ++lastToken, now + ask.ttl));
        return Optional.of(lastToken);
    }

    /**
     * Gives a request a place, or keeps the one that it has. Throws if there is no room, or if that
     * closes a cycle.
     */
    void enqueue(Place place, long now) {
        Ask ask = place.ask;
        Map<String, Place> queue = queues.getOrDefault(ask.key, Map.of());
        if (!queue.containsKey(ask.id)) {
            if (queue.size() >= MAX_PLACES_PER_KEY) {
                throw new IllegalStateException(
                        "QUEUEFULL too many waiters (lock.max-waiters-per-key reached)");
            }
            if (queue.values().stream().filter(other -> other.ask.owner.equals(ask.owner)).count()
                    >= MAX_PLACES_PER_OWNER) {
                throw new IllegalStateException(
                        "QUEUEFULL too many requests of this owner wait for this lock");
            }
            Optional<String> cycle = pathTo(ask.owner, ask, new HashSet<>(), now);
            if (cycle.isPresent()) {
                throw new IllegalStateException("DEADLOCK " + cycle.get());
            }
        }
        queues.computeIfAbsent(ask.key, first -> new LinkedHashMap<>()).put(ask.id, place);
    }

    void withdraw(Ask ask, long now) {
        withdrawn.put(ask.name(), now + MEMORY);
        if (queues.containsKey(ask.key)) {
            queues.get(ask.key).remove(ask.id);
            holders(ask.key, now);
        }
    }

    /** Makes a lease end after some time, or now if that is 0. Returns the command's reply. */
    long setLease(String key, String owner, long token, long ttl, long now) {
        List<Hold> holders = holders(key, now);
        for (Hold hold : holders) {
            if (hold.token == token && hold.ask.owner.equals(owner)) {
                hold.end = now + ttl;
                holders(key, now);
                return 1;
            }
        }
        return holders.isEmpty() ? -1 : 0;
    }

    /** Returns false if the key is held. */
    boolean occupy(String key, long now) {
        Ask ask = new Ask(key, "somebody else", Protocol.randomId(), false, 1, 1, Protocol.FOREVER);
        return acquire(ask, now).isPresent();
    }

    /** Ends the holds on a key, and returns them. */
    List<Hold> revoke(String key, long now) {
        List<Hold> ended = holders(key, now);
        holds.remove(key);
        holders(key, now);
        return ended;
    }

    /** Hands over the locks whose leases have expired, and returns whether anybody still waits. */
    boolean advance(long now) {
        List.copyOf(queues.keySet()).forEach(key -> holders(key, now));
        return !queues.isEmpty();
    }

    long waiters(String key) {
        return queues.getOrDefault(key, Map.of()).size();
    }

    List<String> heldKeys(long now) {
        return List.copyOf(holds.keySet()).stream()
                .filter(key -> !holders(key, now).isEmpty())
                .toList();
    }

    private static boolean fits(Ask ask, List<Hold> holders) {
        return holders.stream().mapToLong(hold -> hold.ask.permits).sum() + ask.permits <= ask.limit
                && holders.stream()
                        .allMatch(
                                hold ->
                                        ask.isShared
                                                && hold.ask.isShared
                                                && !hold.ask.owner.equals(ask.owner));
    }

    /** Describes a chain of waits that leads from a request to a lock of the owner. */
    private Optional<String> pathTo(String owner, Ask ask, Set<String> seen, long now) {
        List<Hold> holders = holders(ask.key, now);
        boolean waitsForItself =
                ask.owner.equals(owner)
                        && holders.stream().anyMatch(hold -> hold.ask.owner.equals(owner));
        if (!(waitsForItself || waitsForAll(ask, holders)) || !seen.add(ask.key)) {
            return Optional.empty();
        }
        for (Hold hold : holders) {
            String holder = hold.ask.owner;
            String step = ask.owner + " waits for " + ask.key + " held by " + holder;
            if (holder.equals(owner)) {
                return Optional.of(step);
            }
            for (Ask next : waitsOf(holder, now)) {
                Optional<String> rest = pathTo(owner, next, seen, now);
                if (rest.isPresent()) {
                    return Optional.of(step + ", " + rest.get());
                }
            }
        }
        return Optional.empty();
    }

    /**
     * Any holder can free a permit, whereas a writer, and whoever is behind one, needs them all
     * gone.
     */
    private boolean waitsForAll(Ask ask, List<Hold> holders) {
        Stream<Ask> ahead =
                queues.getOrDefault(ask.key, Map.of()).values().stream()
                        .map(Place::ask)
                        .takeWhile(other -> !other.id.equals(ask.id));
        return !ask.isShared
                || Stream.concat(holders.stream().map(hold -> hold.ask), ahead)
                        .anyMatch(other -> !other.isShared);
    }

    private List<Ask> waitsOf(String owner, long now) {
        advance(now);
        return queues.values().stream()
                .flatMap(queue -> queue.values().stream().map(Place::ask))
                .filter(ask -> ask.owner.equals(owner))
                .toList();
    }
}
