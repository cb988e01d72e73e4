/** The error for a lock that was not granted, or is no longer held. `code` gives the reason. */
export class LockError extends Error {
  override readonly name = "LockError";

  constructor(
    /**
     * - `busy`: the lock was not granted within `wait`.
     * - `lost`: the lock ended before it was released.
     * - `deadlock`: waiting would never end, because the holder is this owner or waits for it.
     * - `queue-full`: the server's limit on waiters is reached.
     * - `closed`: the Redis client was closed, or was passed to `close`.
     */
    readonly code: "busy" | "lost" | "deadlock" | "queue-full" | "closed",
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
  }
}

// Make `instanceof LockError` test a global symbol. A program that loads the package by both
// `import` and `require` has two `LockError` classes, and each must recognise the other's errors.
const BRAND = Symbol.for("redis-lock-client.LockError");
Object.defineProperty(LockError.prototype, BRAND, { value: true });
Object.defineProperty(LockError, Symbol.hasInstance, {
  value(this: unknown, value: unknown): boolean {
    if (this === LockError) return BRAND in Object(value);
    return Function.prototype[Symbol.hasInstance].call(this, value);
  },
});

export function isBusy(error: unknown): error is LockError {
  return error instanceof LockError && error.code === "busy";
}

/** One of the package's own timeouts has passed, and no more specific cause is known. */
export class TimeoutError extends Error {
  override readonly name = "TimeoutError";
}

/**
 * Returns the text of any thrown value. It avoids `instanceof Error`, which in Jest is false for
 * errors that Node.js itself creates.
 */
export function messageOf(error: unknown): string {
  const { message, errors, code } = Object(error);
  // If a connection fails on every address of a host name, Node.js throws an AggregateError with an
  // empty message.
  return String(message || errors?.[0]?.message || code || error);
}

/** Appends the ttl to the message about an expired lease, so that users notice a wrong unit. */
export function withTtl(reason: string, ttl: number): string {
  return `${reason} (ttl ${ttl} ms)`;
}

export function warn(message: string): void {
  // Emit the warning synchronously. `process.emitWarning()` waits for the next tick, which never
  // comes if the program exits because of a lost lock.
  process.emit("warning", Object.assign(new Error(message), { name: "RedisLockWarning" }));
}
