/// <reference lib="esnext.disposable" preserve="true" />

/** A lock that is held. Its lease is renewed until the release. */
export interface Lock {
  /** The fencing token: higher than that of every holder before. */
  readonly token: number;
  /** Whether the lock is held, as far as this process knows without asking the server. */
  readonly held: boolean;
  /** Aborts, with a `LockError`, as soon as the lock is lost. */
  readonly signal: AbortSignal;
  /** Releases the lock, and says whether it was held until then. */
  release(): Promise<boolean>;
  /** Releases the lock, and throws a `LockError` if it was lost before. */
  [Symbol.asyncDispose](): Promise<void>;
}
