package io.github.redislock.internal.api;

import io.github.redislock.internal.lease.Lease;

/**
 * Reports to the application's listeners how one acquisition ended. Call exactly one of the
 * methods, on a thread where the listeners may block. The methods never throw.
 */
@SuppressWarnings("PMD.UncommentedEmptyMethodBody") // NONE inherits the empty methods.
public interface AcquisitionObserver {
    /**
     * An observer that does nothing. It is used if there is no listener when an acquisition begins.
     */
    AcquisitionObserver NONE = new AcquisitionObserver() {};

    /** Reports the grant, and arranges for the end of the lease to be reported too. */
    default void onGranted(Lease lease) {}

    default void onBusy() {}

    default void onCancelled() {}

    /** Reports an exception as a cancellation, a deadlock or an error, depending on its type. */
    default void onFailure(Throwable failure) {}
}
