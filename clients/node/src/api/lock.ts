/// <reference lib="esnext.disposable" preserve="true" />

/**
 * A held lock. The package renews it until the release, unless it was acquired with `renew: false`.
 */
export interface Lock {
  /** The fencing token, which is higher than the token of every earlier holder of this key. */
  readonly token: number;
  /** Whether the lock is held, as far as this process knows without asking the server. */
  readonly held: boolean;
  /** A signal that aborts as soon as the lock is lost. Its reason is a `LockError`. */
  readonly signal: AbortSignal;
  /** Makes the lease end `ttl` milliseconds from now. Later renewals use the new `ttl` too. */
  extend(ttl: number): Promise<void>;
  /**
   * Re-enters the lock, and returns a second `Lock` with the same token. The key stays locked until
   * both have been released.
   */
  reenter(): Lock;
  /**
   * Has the server run `command keys... args...` only if the lock is still held, and resolves to
   * the reply. Otherwise it rejects with the code `lost`.
   *
   * `keys` get the client's key prefix. For `MSET` and `MSETNX`, each key is paired with the value
   * at the same position in `args`.
   */
  guard(
    command: string,
    keys: readonly string[],
    args?: readonly (string | number | Buffer)[],
  ): Promise<unknown>;
  /**
   * Stops renewing the lock without releasing it, and resolves to a string, the handle. Another
   * process can pass the handle to `resume` to take the lock over.
   */
  export(): Promise<string>;
  /** Releases the lock. Resolves to true if it was held until now, and to false if it was lost. */
  release(): Promise<boolean>;
  /** Releases the lock, and throws a `LockError` if it was lost before. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * Several keys that are held as one lock. If one key is lost, the others are still renewed until
 * the release.
 */
export interface MultiLock {
  /** The fencing token of each key. */
  readonly tokens: ReadonlyMap<string, number>;
  /** Whether all keys are held, as far as this process knows without asking the server. */
  readonly held: boolean;
  /** A signal that aborts as soon as any of the keys is lost. Its reason is a `LockError`. */
  readonly signal: AbortSignal;
  /** Releases all keys. Resolves to true if all were held until now, and to false otherwise. */
  release(): Promise<boolean>;
  /** Releases all keys, and throws a `LockError` if one was lost before. */
  [Symbol.asyncDispose](): Promise<void>;
}
