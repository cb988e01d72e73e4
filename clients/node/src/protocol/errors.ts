/** Why a lock was not granted, or is not held any more. */
export class LockError extends Error {
  override readonly name = "LockError";

  constructor(
    /**
     * `busy`: the time to wait is over. `lost`: the lease ended before the release. `deadlock`: the
     * holder waits for this owner. `queue-full`: the server lets nobody else wait. `closed`: the
     * client was closed, or passed to `close`.
     */
    readonly code: "busy" | "lost" | "deadlock" | "queue-full" | "closed",
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
  }
}

// A program can load the package both by `import` and by `require`, and then has two classes.
const BRAND = Symbol.for("redis-lock-client.LockError");
Object.defineProperty(LockError.prototype, BRAND, { value: true });
Object.defineProperty(LockError, Symbol.hasInstance, {
  value(this: unknown, value: unknown): boolean {
    if (this === LockError) return BRAND in Object(value);
    return Function.prototype[Symbol.hasInstance].call(this, value);
  },
});

export function isBusy(error: unknown): boolean {
  return error instanceof LockError && error.code === "busy";
}

/** The package's own time limit has passed, and no better cause is known. */
export class TimeoutError extends Error {
  override readonly name = "TimeoutError";
}

/** Does without `instanceof Error`, which is false in Jest for the errors of Node.js itself. */
export function messageOf(error: unknown): string {
  const { message, errors, code } = Object(error);
  // A connection that fails on all addresses of a name gives an AggregateError without a message.
  return String(message || errors?.[0]?.message || code || error);
}

/** For a lease that has expired. Its length shows a ttl that was given in the wrong unit. */
export function withTtl(reason: string, ttl: number): string {
  return `${reason} (ttl ${ttl} ms)`;
}

export function warn(message: string): void {
  // emitWarning() waits for the next tick, which a program that exits on a loss never reaches.
  process.emit("warning", Object.assign(new Error(message), { name: "RedisLockWarning" }));
}
