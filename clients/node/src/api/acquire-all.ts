import type { Client } from "../adapters/clients.js";
import { LockError } from "../protocol/errors.js";
import type { QuorumSession } from "../transport/quorum-session.js";
import type { ServerSession } from "../transport/server-session.js";
import { nullIfBusy, throwIfCancelled } from "./acquire.js";
import { HeldMultiLock } from "./held-multi-lock.js";
import { keysOf } from "./keys.js";
import type { MultiLock } from "./lock.js";
import { MultiAcquisition } from "./multi-acquisition.js";
import { type AcquireAllOptions, multiSettingsOf } from "./options.js";
import type { Quorum } from "./quorum.js";
import { sessionOf } from "./sessions.js";
import { onAbort } from "./signals.js";
import { runUnder } from "./work.js";

/**
 * Like `acquire`, but takes several keys as one lock. The call gets all keys or none, within one
 * `wait`. Keys are acquired in byte order, so two such calls cannot deadlock each other.
 */
export function acquireAll(
  client: Client | Quorum,
  keys: readonly string[],
  options: AcquireAllOptions = {},
): Promise<MultiLock> {
  return acquireAllWith(client, keys, options, Infinity);
}

/** Like `acquireAll`, but resolves to null if a key is busy. By default it does not wait. */
export function tryAcquireAll(
  client: Client | Quorum,
  keys: readonly string[],
  options: AcquireAllOptions = {},
): Promise<MultiLock | null> {
  return acquireAllWith(client, keys, options, 0).catch(nullIfBusy);
}

/** Like `withLock`, for several keys as one lock. */
export function withLockAll<T>(
  client: Client | Quorum,
  keys: readonly string[],
  work: (lock: MultiLock) => T | PromiseLike<T>,
  options: AcquireAllOptions = {},
): Promise<T> {
  return runUnder(() => acquireAll(client, keys, options), work);
}

async function acquireAllWith(
  client: Client | Quorum,
  keys: readonly string[],
  options: AcquireAllOptions,
  defaultWait: number,
): Promise<MultiLock> {
  return acquireAllIn(sessionOf(client), keys, options, defaultWait);
}

export async function acquireAllIn(
  session: ServerSession | QuorumSession,
  keys: readonly string[],
  options: AcquireAllOptions,
  defaultWait: number,
): Promise<MultiLock> {
  const ordered = keysOf(keys);
  let settings = multiSettingsOf(options, defaultWait);
  const { signal } = options;
  const deadline = session.clock.now() + settings.wait;
  for (;;) {
    throwIfCancelled(ordered[0] as string, signal);
    const acquisition = new MultiAcquisition(session, settings, deadline, signal);
    const stopListening = signal && onAbort(signal, () => acquisition.cancel(signal.reason));
    try {
      return new HeldMultiLock(await acquisition.run(ordered), settings.failoverTimeout);
    } catch (error) {
      const isLost = error instanceof LockError && error.code === "lost";
      if (!isLost || session.clock.now() >= deadline) throw error;
    } finally {
      if (stopListening) stopListening();
    }
    // Start over with a new default owner. The old owner may still hold a key on the server, which
    // would refuse the next request as a deadlock.
    settings = multiSettingsOf(options, defaultWait);
  }
}
