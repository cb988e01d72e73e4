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

/** Whether an error is what a library makes of this signal's abort. Many do not pass its reason on. */
export function isAbortBy(signal: AbortSignal, error: unknown): boolean {
  if (!signal.aborted) return false;
  const errors = new Set([error]);
  for (const each of errors) {
    const { name, constructor: type, cause, errors: parts } = Object(each);
    if (each === signal.reason || /Abort|Cancel/.test(`${name} ${type?.name}`)) return true;
    for (const inner of Array.isArray(parts) ? [cause, ...parts] : [cause]) errors.add(inner);
  }
  return false;
}

/** A signal that calls `check` when it is asked, since a blocked event loop runs no timers. */
export function readingClock(signal: AbortSignal, check: () => void): AbortSignal {
  for (const property of ["aborted", "reason"]) {
    Object.defineProperty(signal, property, {
      get() {
        check();
        return Reflect.get(Object.getPrototypeOf(signal), property, signal);
      },
    });
  }
  return Object.defineProperty(signal, "throwIfAborted", { value: () => throwIfAborted(signal) });
}

/** The signals of Jest 29's jsdom lack this method. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason;
}
