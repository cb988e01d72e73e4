import { inspect } from "node:util";
import type { Settings } from "../acquire/settings.js";
import { warn } from "../protocol/errors.js";
import { DEFAULT_TTL, defaultOwner, GRACE, MAX_TIMER } from "../protocol/protocol.js";

/** All times are in milliseconds. */
export interface AcquireOptions {
  /** The lease. After a crash others wait this long. Default: 30,000, or the server's limit. */
  readonly ttl?: number;
  /** How long to wait for the lock; 0 asks once. Default: `Infinity`. */
  readonly wait?: number;
  /**
   * For how long the last request after `wait`, and the release, go on while the server does not
   * answer. At least 1,000. Default: 1,000 for the former, and the rest of the lease for the latter.
   */
  readonly failoverTimeout?: number;
  /** For how long the server keeps a place in the queue that nobody asks for. Default: 10,000. */
  readonly keep?: number;
  /** Who holds the lock. Give all locks of a task one owner to detect deadlocks. Default: random. */
  readonly owner?: string;
  /** Holds the lock together with other readers. Writers leave it out. */
  readonly shared?: boolean;
  /** How many can hold the lock at once, as with a semaphore. Use the same number everywhere. */
  readonly limit?: number;
  /** How many of the semaphore's `limit` permits this lock takes, all or none. Default: 1. */
  readonly permits?: number;
  /** False makes the lease a fixed one: the lock is lost after `ttl`. Default: true. */
  readonly renew?: boolean;
  /** Keeps others out for this long after the grant, even after a release. At most `ttl`. */
  readonly holdAtLeast?: number;
  /** Loses the lock this long after the grant, even if the work hangs. Default: no limit. */
  readonly holdAtMost?: number;
  /** Cancels the wait. */
  readonly signal?: AbortSignal | undefined;
}

/** A lock of several keys is exclusive and renewed. */
export type AcquireAllOptions = Omit<
  AcquireOptions,
  "shared" | "limit" | "permits" | "renew" | "holdAtLeast" | "holdAtMost"
>;

const KNOWN_OPTIONS = new Set(
  Object.keys({
    ttl: true,
    wait: true,
    failoverTimeout: true,
    keep: true,
    owner: true,
    shared: true,
    limit: true,
    permits: true,
    renew: true,
    holdAtLeast: true,
    holdAtMost: true,
    signal: true,
  } satisfies Record<keyof AcquireOptions, true>),
);
const MAX_WARNED_OPTIONS = 100;
const warnedOptions = new Set<string>();

/** Another library's `timeout` or `retryCount: 0` would otherwise look like a hang. */
function warnOfUnknown(options: AcquireOptions): void {
  for (const name of Object.keys(options)) {
    if (KNOWN_OPTIONS.has(name) || warnedOptions.has(name)) continue;
    if (warnedOptions.size >= MAX_WARNED_OPTIONS) return;
    warnedOptions.add(name);
    warn(
      `unknown option ${JSON.stringify(name)} is ignored: the options are ` +
        `${[...KNOWN_OPTIONS].join(", ")}. To limit waiting, set wait in milliseconds`,
    );
  }
}

/** Checks the arguments of `acquire`, and fills in the defaults. */
export function settingsOf(key: string, options: AcquireOptions, defaultWait: number): Settings {
  if (typeof key !== "string") throw new TypeError("key must be a string");
  if (typeof options !== "object" || options === null) {
    throw new TypeError("options must be an object, such as { ttl: milliseconds }");
  }
  warnOfUnknown(options);
  const { ttl = DEFAULT_TTL, wait = defaultWait, keep = 10_000, owner = defaultOwner() } = options;
  const { shared, limit, permits, signal, renew = true, holdAtLeast = 0, holdAtMost } = options;
  if (typeof owner !== "string") throw new TypeError("owner must be a string");
  if (signal && typeof signal.addEventListener !== "function") {
    throw new TypeError("signal must be an AbortSignal");
  }
  checkMillis("ttl", ttl, 1);
  checkMillis("keep", keep, 1);
  if (wait !== Infinity) checkMillis("wait", wait, 0);
  let { failoverTimeout } = options;
  if (failoverTimeout !== undefined) {
    checkMillis("failoverTimeout", failoverTimeout, 0);
    failoverTimeout = Math.max(failoverTimeout, GRACE);
  }
  checkMillis("holdAtLeast", holdAtLeast, 0);
  if (holdAtLeast > ttl) {
    throw new RangeError(
      `holdAtLeast must not exceed ttl (${ttl} milliseconds), but is ${holdAtLeast}`,
    );
  }
  if (typeof renew !== "boolean") {
    throw new TypeError(`renew must be true or false, not ${inspect(renew)}`);
  }
  if (holdAtMost !== undefined) {
    checkMillis("holdAtMost", holdAtMost, Math.max(holdAtLeast, 1));
    if (!renew) throw new TypeError("holdAtMost is for a renewed lock: a fixed one ends after ttl");
  }
  // "false" from an environment variable is truthy, and would let several holders in.
  if (shared && typeof shared === "string") {
    throw new TypeError(`shared must be true or false, not ${inspect(shared)}`);
  }
  const mode = shared ? ["SHARED"] : [];
  if (limit !== undefined) {
    if (!/^[1-9]\d*$/.test(`${limit}`)) {
      throw new RangeError(
        `limit must be a whole number of holders above 0, not ${inspect(limit)}`,
      );
    }
    mode.push("LIMIT", `${limit}`);
  }
  if (permits !== undefined) mode.push(...permitsOption(permits, limit));
  const followsLimit = renew && options.ttl === undefined;
  return {
    key,
    owner,
    ttl: Math.min(ttl, holdAtMost ?? ttl),
    followsLimit,
    wait,
    failoverTimeout,
    keep,
    renew,
    holdAtLeast,
    holdAtMost,
    mode,
  };
}

/** Returns no option for one permit, so that modules without PERMITS accept the request. */
function permitsOption(permits: number, limit: number | undefined): string[] {
  if (!/^[1-9]\d*$/.test(`${permits}`)) {
    throw new RangeError(`permits must be a whole number above 0, not ${inspect(permits)}`);
  }
  if (Number(permits) === 1) return [];
  if (limit === undefined) throw new TypeError("permits needs a limit, the size of the semaphore");
  if (Number(permits) > Number(limit)) {
    throw new RangeError(`permits must not exceed limit (${limit}), but is ${permits}`);
  }
  return ["PERMITS", `${permits}`];
}

/** The same for `acquireAll`, with an empty key. */
export function multiSettingsOf(options: AcquireOptions, defaultWait: number): Settings {
  const settings = settingsOf("", options, defaultWait);
  const { shared, limit, renew, holdAtLeast, holdAtMost } = options;
  const given = { shared, limit, "renew: false": renew === false, holdAtLeast, holdAtMost };
  for (const [name, isGiven] of Object.entries(given)) {
    if (isGiven) {
      throw new TypeError(`${name} is for one key: a lock of several is exclusive and renewed`);
    }
  }
  return settings;
}

export function checkMillis(name: string, value: number, min: number): void {
  if (!Number.isInteger(value) || value < min || value > MAX_TIMER) {
    const range = `a whole number of milliseconds from ${min} to ${MAX_TIMER}`;
    throw new RangeError(`${name} must be ${range}, not ${inspect(value)}`);
  }
}
