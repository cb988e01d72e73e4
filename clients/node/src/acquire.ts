import { Acquisition } from "./acquisition.js";
import type { Client } from "./clients.js";
import { HeldLock } from "./held-lock.js";
import { linkOf } from "./link.js";
import type { Lock } from "./lock.js";
import { type AcquireOptions, settingsOf } from "./options.js";
import { onAbort } from "./waiting.js";

/**
 * Waits for a lock, in order of arrival, and holds it until `release()`.
 *
 *     await using lock = await acquire(redis, "order:17", { wait: 5000 });
 *     await ship(order, { fence: lock.token, signal: lock.signal });
 *
 * Rejects with a `LockError` when the lock is not to be had, and with the reason of `signal`.
 */
export async function acquire(
  client: Client,
  key: string,
  options: AcquireOptions = {},
): Promise<Lock> {
  const settings = settingsOf(key, options);
  const { signal } = options;
  signal?.throwIfAborted();
  const acquisition = new Acquisition(linkOf(client), settings);
  const stopListening = signal && onAbort(signal, () => acquisition.cancel(signal.reason));
  try {
    const lease = await acquisition.run();
    lease.keepAlive();
    return new HeldLock(lease);
  } finally {
    if (stopListening) stopListening();
  }
}

/**
 * Fails the present and future waiters of a client with the code `closed`, and gives up their
 * places. Locks that are held stay held until their release, and the client itself stays open.
 */
export async function close(client: Client): Promise<void> {
  await linkOf(client).close();
}
