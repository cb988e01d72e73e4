import { inspect } from "node:util";
import { acquisitions, holds, type LockEvent } from "../lease/events.js";
import { warn } from "../protocol/errors.js";

/**
 * Calls `listener` whenever an acquisition or a hold of any lock in this thread ends, for metrics
 * and traces. Returns a function that removes the listener.
 *
 * If the listener throws or its promise rejects, the error is logged as a warning. Locks do not
 * wait for that promise.
 */
export function addListener(listener: (event: LockEvent) => unknown): () => void {
  if (typeof listener !== "function") throw new TypeError("listener must be a function");
  let isRemoved = false;
  const subscriber = (event: unknown) => {
    if (isRemoved) return;
    // Node.js turns a subscriber's exception into an uncaught one, which ends the process.
    try {
      const result = listener(event as LockEvent);
      if (result) Promise.resolve(result).catch(logFailure);
    } catch (error) {
      logFailure(error);
    }
  };
  acquisitions.subscribe(subscriber);
  holds.subscribe(subscriber);
  return () => {
    isRemoved = true;
    acquisitions.unsubscribe(subscriber);
    holds.unsubscribe(subscriber);
  };
}

function logFailure(error: unknown): void {
  warn(`a lock listener failed: ${inspect(error)}`);
}
