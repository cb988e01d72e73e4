// The listeners that the conformance scenarios add with the request `observe`.

import { addListener, type LockEvent } from "redis-lock-client";

export type Behaviour = "record" | "slow" | "throw" | "lock" | "block";

export interface Observer {
  readonly events: LockEvent[];
  remove(): void;
}

/**
 * Adds a listener. The behaviour `slow` takes `ms` for each loss, and `lock` calls `takeLock` after
 * the first release of `k`.
 */
export function observe(does: Behaviour, ms: number, takeLock: () => Promise<unknown>): Observer {
  const events: LockEvent[] = [];
  let hasLocked = false;
  const listeners: Record<Behaviour, (event: LockEvent) => unknown> = {
    record: (event) => events.push(event),
    slow(event) {
      if (event.outcome === "lost")
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
      events.push(event);
    },
    throw() {
      throw new Error("listener failed on purpose");
    },
    async lock({ key, outcome }) {
      if (hasLocked || key !== "k" || outcome !== "released") return;
      hasLocked = true;
      await takeLock();
    },
    // A listener cannot block the only event loop, so this one returns a promise that never settles.
    block: ({ outcome }) => outcome === "lost" && new Promise(() => {}),
  };
  return { events, remove: addListener(listeners[does]) };
}
