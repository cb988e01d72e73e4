"""Locks for blocking clients."""

from typing import TypeVar

from ._library import Client
from ._link import link_of
from ._lock import BaseLock
from ._thread_runtime import ThreadRuntime, run
from ._waiters import waiters_of

Self = TypeVar("Self", bound="Lock")


class Lock(BaseLock):
    """A lock for one holder at a time, unless it is `shared` or has a `limit`.

        with Lock(client, "order:17") as lock:
            ship(order, fence=lock.token)

    `ttl` is the lease in seconds: after a crash the others wait for that long at most. `wait` is
    how long to wait for the lock, None for ever and 0 not at all. `keep` is how long the server
    keeps a place in the queue that nobody asks for. `owner` names the holder to operators; one that
    waits for itself, also by way of others, gets `Deadlock`.

    `shared` holds the lock together with other readers; writers leave it out. `limit` is how many
    can hold the lock at once, as with a semaphore. Use the same number everywhere.

    The lease is renewed in the background. After a loss `check` raises `LockLost`, and so does the
    end of the `with`.
    """

    _runtime = ThreadRuntime

    def acquire(self) -> bool:
        """Waits for the lock and returns True, or raises a `LockError` such as `LockBusy`."""
        self._acquire_interruptibly(is_block=False)
        return True

    def release(self) -> bool:
        """Releases the lock, and returns whether it was held to the end."""
        return run(self._release())

    def __enter__(self: Self) -> Self:
        self._acquire_interruptibly(is_block=True)
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        run(self._exit(self._end_block(), error))

    def _acquire_interruptibly(self, is_block: bool) -> None:
        caller = self._runtime.caller()
        before = self._holds.get(self._slot(caller))
        try:
            run(self._acquire(is_block))
        except BaseException:
            # A signal can interrupt the very last step, too.
            hold = self._holds.get(self._slot(caller))
            if hold and hold is not before and hold.caller is caller:
                run(self._release_hold(self._end_block() if is_block else hold))
            raise


def close(client: Client) -> None:
    """Fails the present and future waiters of a client with `LockClosed`.

    Locks that are held stay held until their release, and the client itself stays open.
    """
    link = link_of(client, ThreadRuntime)
    run(waiters_of(client).close(link))
