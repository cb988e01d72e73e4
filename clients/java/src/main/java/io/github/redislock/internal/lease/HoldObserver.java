package io.github.redislock.internal.lease;

/**
 * Is notified when a {@link Lease} ends, and before and after each call in which the application
 * releases or exports that lease.
 */
@SuppressWarnings("PMD.UncommentedEmptyMethodBody") // NONE inherits the empty methods.
public interface HoldObserver {
    /**
     * An observer that does nothing. It is used for a lease that was acquired without a listener.
     */
    HoldObserver NONE = new HoldObserver() {};

    /**
     * Called when the lease has ended or was abandoned, possibly more than once. This method must
     * not block, because it may run on the timer thread, on an event loop or under a mutex.
     */
    default void onEnd() {}

    /** Waits up to a second until the listeners have had the event of the lease's end. */
    default void awaitDelivery() {}

    /**
     * Called before the application releases or exports the lock. A call of {@link #afterCall} must
     * follow.
     */
    default void beforeCall() {}

    /**
     * Called just before a release or an export returns to the application, on a thread where
     * listeners may block.
     */
    default void afterCall() {}
}
