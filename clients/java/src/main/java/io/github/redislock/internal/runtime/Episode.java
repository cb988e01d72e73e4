package io.github.redislock.internal.runtime;

import java.util.concurrent.atomic.AtomicBoolean;

/** A condition that is worth one warning each time that it begins. */
public final class Episode {
    private final AtomicBoolean isGoingOn = new AtomicBoolean();

    /** Returns false if the condition is known already. */
    public boolean begin() {
        return !isGoingOn.getAndSet(true);
    }

    public void end() {
        isGoingOn.setRelease(false);
    }
}
