// Waiting with time limits. Deadlines are values of `performance.now()`.
// After a blocked event loop timers run before I/O, so a timeout first lets the replies be read.

import { TimeoutError } from "./errors.js";
import { ATTEMPT_TIMEOUT, MAX_TIMER } from "./protocol.js";

export function timerAt(deadline: number, action: () => void): NodeJS.Timeout {
  const delay = Math.ceil(deadline - performance.now());
  return setTimeout(action, Math.min(Math.max(delay, 1), MAX_TIMER));
}

/** A promise's value, or undefined at the deadline. Keeps the process alive until then. */
export function before<T>(deadline: number, promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const timer = timerAt(deadline, () => setImmediate(resolve, undefined));
    promise.finally(() => clearTimeout(timer)).then(resolve, reject);
  });
}

/** Rejects after the attempt timeout. */
export function attempt<T>(promise: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const fail = () => setImmediate(reject, new TimeoutError("timeout waiting for a reply"));
    const timer = setTimeout(fail, ATTEMPT_TIMEOUT).unref();
    promise.finally(() => clearTimeout(timer)).then(resolve, reject);
  });
}

const abortListeners = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Listens to a signal until the returned function is called. All waiters share one listener,
 * because Node.js scans the list for each new one, and warns of more than ten.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const listeners = abortListeners.get(signal) ?? new Set();
  abortListeners.set(signal, listeners);
  if (listeners.size === 0) signal.addEventListener("abort", dispatchAbort);
  listeners.add(listener);
  return () => {
    listeners.delete(listener);
    if (listeners.size === 0) signal.removeEventListener("abort", dispatchAbort);
  };
}

function dispatchAbort(this: AbortSignal): void {
  for (const listener of abortListeners.get(this) ?? []) listener();
}
