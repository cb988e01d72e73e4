/// <reference lib="esnext.disposable" preserve="true" />

/** A lock that is held. Unless its lease is fixed, it is renewed until the release. */
export interface Lock {
  /** The fencing token: higher than that of every holder before. */
  readonly token: number;
  /** Whether the lock is held, as far as this process knows without asking the server. */
  readonly held: boolean;
  /** Aborts, with a `LockError`, as soon as the lock is lost. */
  readonly signal: AbortSignal;
  /** Makes the lease end `ttl` milliseconds from now. A renewed lock goes on with that `ttl`. */
  extend(ttl: number): Promise<void>;
  /** One more hold, with the same token. The lock is free when all holds are released. */
  reenter(): Lock;
  /**
   * Runs `command keys... args...` only if the lock is still held. Keys get the client's prefix.
   * `MSET` and `MSETNX` pair each key with one of `args`.
   */
  guard(
    command: string,
    keys: readonly string[],
    args?: readonly (string | number | Buffer)[],
  ): Promise<unknown>;
  /** Ends the hold here without a release, and resolves to a handle for `resume`. */
  export(): Promise<string>;
  /** Releases the lock, and says whether it was held until then. */
  release(): Promise<boolean>;
  /** Releases the lock, and throws a `LockError` if it was lost before. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Several keys that are held as one lock. All are renewed until the release, even after a loss. */
export interface MultiLock {
  /** The fencing token of each key. */
  readonly tokens: ReadonlyMap<string, number>;
  /** Whether all keys are held, as far as this process knows without asking the server. */
  readonly held: boolean;
  /** Aborts, with a `LockError`, as soon as one of the keys is lost. */
  readonly signal: AbortSignal;
  /** Releases all keys, and says whether all were held until then. */
  release(): Promise<boolean>;
  /** Releases all keys, and throws a `LockError` if one was lost before. */
  [Symbol.asyncDispose](): Promise<void>;
}
