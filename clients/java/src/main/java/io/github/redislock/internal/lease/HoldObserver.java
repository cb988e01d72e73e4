package io.github.redislock.internal.lease;

/** Learns when a {@link Lease} ends, and whether a call of the application is waiting for that. */
@SuppressWarnings("PMD.UncommentedEmptyMethodBody") // NONE inherits the empty methods.
public interface HoldObserver {
    /** The observer of a lease that was acquired while there was no listener. */
    HoldObserver NONE = new HoldObserver() {};

    /**
     * Called when the lease has ended or was abandoned, possibly more than once. It must not block,
     * because it may run on the timer, on an event loop or under a mutex.
     */
    default void onEnd() {}

    /** Called before the application releases or exports. {@link #afterCall} must follow. */
    default void beforeCall() {}

    /** Called when that release or export is about to return, on a thread that may block. */
    default void afterCall() {}
}
