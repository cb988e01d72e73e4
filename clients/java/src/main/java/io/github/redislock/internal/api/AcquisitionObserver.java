package io.github.redislock.internal.api;

import io.github.redislock.internal.lease.Lease;

/**
 * Reports how one acquisition ended. Call exactly one method, on a thread where the application's
 * listeners may block. No method throws.
 */
@SuppressWarnings("PMD.UncommentedEmptyMethodBody") // NONE inherits the empty methods.
public interface AcquisitionObserver {
    /** The observer of an acquisition that began while there was no listener. */
    AcquisitionObserver NONE = new AcquisitionObserver() {};

    /** Reports the grant, and arranges for the end of the lease to be reported too. */
    default void onGranted(Lease lease) {}

    default void onBusy() {}

    default void onCancelled() {}

    /** Reports an exception as a cancellation, a deadlock or an error, depending on its type. */
    default void onFailure(Throwable failure) {}
}
