/** The checked options of one lock. Times are in milliseconds. */
export interface Settings {
  readonly key: string;
  readonly owner: string;
  readonly ttl: number;
  /**
   * Whether the ttl may be lowered to the server's limit. True for a renewed lock whose ttl the
   * caller did not set.
   */
  readonly followsLimit: boolean;
  readonly wait: number;
  readonly failoverTimeout: number | undefined;
  readonly keep: number;
  readonly renew: boolean;
  readonly holdAtLeast: number;
  readonly holdAtMost: number | undefined;
  /** The SHARED, LIMIT and PERMITS options of the request. Empty for an exclusive lock. */
  readonly mode: readonly string[];
}
