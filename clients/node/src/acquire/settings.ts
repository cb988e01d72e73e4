/** The checked options of one lock. Times are in milliseconds. */
export interface Settings {
  readonly key: string;
  readonly owner: string;
  readonly ttl: number;
  /** Whether the ttl gives way to the server's limit: it is the default, and the lock is renewed. */
  readonly followsLimit: boolean;
  readonly wait: number;
  readonly failoverTimeout: number | undefined;
  readonly keep: number;
  readonly renew: boolean;
  readonly holdAtLeast: number;
  readonly holdAtMost: number | undefined;
  /** The options of LOCK.ACQUIRE that share the lock: none for an exclusive one. */
  readonly mode: readonly string[];
}
