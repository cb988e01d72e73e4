package io.github.redislock.internal.api;

import io.github.redislock.internal.lease.Lease;
import io.github.redislock.internal.transport.Caller;
import io.github.redislock.internal.transport.Futures;
import io.github.redislock.internal.transport.Session;

import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/** One thread's exclusive holds on several keys, which are lost together and released together. */
public final class HoldGroup {
    private final Session session;
    private final ThreadHolds thread;
    private final Map<String, ThreadHolds.Hold> holds = new LinkedHashMap<>();
    private final List<Runnable> listeners = new ArrayList<>();
    private volatile boolean isOver;

    public HoldGroup(Session session, ThreadHolds thread) {
        this.session = session;
        this.thread = thread;
    }

    /** Takes over the entry that the thread has just added to its hold on the key. */
    public void add(String key) {
        ThreadHolds.Hold hold = thread.byKey.get(key);
        holds.put(key, hold);
        listeners.forEach(hold.lease().listeners::add);
    }

    /** Runs a task once, however many keys are lost. */
    public void onLost(Runnable task) {
        AtomicBoolean isTold = new AtomicBoolean();
        Runnable listener =
                () -> {
                    if (!isOver && !isTold.getAndSet(true)) {
                        task.run();
                    }
                };
        listeners.add(listener);
        holds.values().forEach(hold -> hold.lease().listeners.add(listener));
    }

    public boolean isHeld() {
        return firstLost().isEmpty();
    }

    /** Returns why the first lost key was lost, or null if none is. */
    public String lossCause() {
        return firstLost().map(Lease::lossCause).orElse(null);
    }

    public Map<String, Long> tokens() {
        Map<String, Long> tokens = new LinkedHashMap<>();
        holds.forEach(
                (key, hold) -> {
                    hold.lease().requireHeld();
                    tokens.put(key, hold.lease().grant.token());
                });
        return Collections.unmodifiableMap(tokens);
    }

    /** Releases every key, and then throws if one was lost or its release failed. */
    public void release() {
        Optional<Lease> lost = firstLost();
        List<Lease> leases = leave();
        try {
            Futures.await(
                    session,
                    caller -> releaseAll(leases, caller),
                    () -> {
                        leases.forEach(Lease::warnIfReleaseFails);
                        return null;
                    });
        } catch (RuntimeException failure) {
            // The loss matters more to the caller.
            if (lost.isEmpty()) {
                throw failure;
            }
        } finally {
            finishRelease(leases);
        }
        lost = lost.or(() -> leases.stream().filter(Lease::wasLost).findFirst());
        if (lost.isPresent()) {
            throw lost.get().lost();
        }
    }

    /** Releases keys that no work uses. After some nanoseconds this goes on in the background. */
    public void undo(long timeout) {
        List<Lease> leases = leave();
        try {
            Futures.await(
                    session,
                    caller -> session.scheduler().within(releaseAll(leases, caller), timeout));
            leases.forEach(Lease::warnIfReleaseFails);
        } finally {
            finishRelease(leases);
        }
    }

    private Optional<Lease> firstLost() {
        return holds.values().stream()
                .map(ThreadHolds.Hold::lease)
                .filter(lease -> !lease.isHeld())
                .findFirst();
    }

    /** Ends the group's entries, and returns the leases that the thread has no other entry for. */
    private List<Lease> leave() {
        List<Lease> unused = new ArrayList<>();
        holds.forEach(
                (key, hold) -> {
                    listeners.forEach(hold.lease().listeners::remove);
                    if (!hold.entries().remove(Integer.valueOf(1))) {
                        thread.pay(ThreadHolds.Entry.ofOne(key, 1));
                    }
                    if (hold.entries().isEmpty() && thread.byKey.get(key) == hold) {
                        thread.byKey.remove(key);
                        hold.lease().listeners.close();
                        unused.add(hold.lease());
                    } else {
                        hold.lease().listeners.awaitFired();
                    }
                });
        isOver = true;
        return unused;
    }

    private static CompletableFuture<Void> releaseAll(List<Lease> leases, Caller caller) {
        leases.forEach(lease -> lease.observer().beforeCall());
        caller.expectRequests(leases.size());
        return CompletableFuture.allOf(
                leases.stream()
                        .map(lease -> lease.release(caller))
                        .toArray(CompletableFuture<?>[]::new));
    }

    /** Must follow {@link #releaseAll}, once the caller has stopped waiting for the releases. */
    private void finishRelease(List<Lease> leases) {
        if (!leases.stream().allMatch(Lease::wasReleased)) {
            thread.changeOwner();
        }
        leases.forEach(lease -> lease.observer().afterCall());
    }
}
