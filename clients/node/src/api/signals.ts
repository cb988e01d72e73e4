const abortListeners = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `listener` when `signal` aborts, and returns a function that removes it. All waiters on a
 * signal share one event listener, because Node.js scans the list of listeners whenever one is
 * added, and warns if there are more than ten.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const listeners = abortListeners.getOrInsertComputed(signal, () => new Set());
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

/**
 * Guesses whether `error` was caused by the abort of `signal`. Many libraries throw an error of
 * their own instead of the signal's reason, so error names and nested causes count too.
 */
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

/**
 * Patches `signal` to call `check` whenever its state is read. The signal then shows an expired
 * lease even if a blocked event loop has kept the timers from running.
 */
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

/** Replaces `signal.throwIfAborted()`, which the signals of Jest 29's jsdom lack. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason;
}
