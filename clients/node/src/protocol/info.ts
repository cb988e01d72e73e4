// Decodes the replies to LOCK.INFO and LOCK.QINFO, in RESP2 or RESP3, and under any type mapping of
// node-redis.

/** One owner's hold of a lock. */
export interface Grant {
  /** The lock's key, without the Redis client's key prefix. */
  readonly key: string;
  readonly owner: string;
  /** The fencing token. Null if another library took the lock, or for a reader on a quorum. */
  readonly token: number | null;
  /** Milliseconds left, or null if the lock never expires. */
  readonly ttl: number | null;
  /**
   * How many times the server counts this owner as holding the lock. `reenter()` is not counted.
   */
  readonly holds: number;
  /**
   * How many permits of a semaphore the owner has, or 1 for any other lock. `inspect` always sets
   * it, but a grant that you build for `forceRelease` does not need it.
   */
  readonly permits?: number;
}

/** The state of a lock on the server, as returned by `inspect`. */
export interface LockInfo {
  readonly locked: boolean;
  readonly shared: boolean;
  /** Milliseconds until the lock is free, or null if it is free or never expires. */
  readonly ttl: number | null;
  readonly waiters: number;
  /** One grant for each holder. The server lists at most 100. */
  readonly grants: readonly Grant[];
}

type Fields = Map<string, unknown>;

export function decodeInfo(key: string, reply: unknown): LockInfo {
  const info = fieldsOf(reply);
  const shared = `${info.get("mode")}` === "shared";
  return {
    locked: stateOf(info) === "held",
    shared,
    ttl: numberOf(info.get("ttl")),
    waiters: numberOf(info.get("waiters")) ?? 0,
    grants: info.has("grants") ? serverGrants(key, info) : quorumGrants(key, info, shared),
  };
}

/**
 * Whether a LOCK.INFO reply describes a key that never expires and was not written by the module.
 */
export function isBlockedForEver(reply: unknown): boolean {
  const info = fieldsOf(reply);
  return Number(info.get("ttl")) === -1 && `${info.get("layout") ?? "module"}` !== "module";
}

/** Whether a LOCK.INFO reply shows waiters for a lock that has no holder. */
export function isFreeWithWaiters(reply: unknown): boolean {
  const info = fieldsOf(reply);
  return stateOf(info) === "free" && Number(info.get("waiters")) > 0;
}

export function stateOf(reply: unknown): string {
  return `${fieldsOf(reply).get("state")}`;
}

function serverGrants(key: string, info: Fields): Grant[] {
  const counts = fieldsOf(info.get("owners"));
  return (info.get("grants") as unknown[]).map(fieldsOf).map((grant) => {
    const owner = `${grant.get("owner")}`;
    const holds = numberOf(counts.get(owner)) ?? 1;
    return {
      key,
      owner,
      token: numberOf(grant.get("token")),
      ttl: numberOf(grant.get("ttl")),
      holds,
      permits: numberOf(grant.get("permits")) ?? 1,
    };
  });
}

function quorumGrants(key: string, info: Fields, shared: boolean): Grant[] {
  const token = shared ? null : numberOf(info.get("token"));
  const ttl = numberOf(info.get("ttl"));
  const owners = info.get("owners") as unknown[];
  return owners.map((owner) => ({ key, owner: `${owner}`, token, ttl, holds: 1, permits: 1 }));
}

function fieldsOf(reply: unknown): Fields {
  const fields: Fields = new Map();
  if (Array.isArray(reply)) {
    for (let at = 0; at < reply.length; at += 2) fields.set(`${reply[at]}`, reply[at + 1]);
  } else {
    const entries = reply instanceof Map ? reply : Object.entries(Object(reply));
    for (const [name, value] of entries) fields.set(`${name}`, value);
  }
  return fields;
}

/** Converts a reply field to a number. Returns null if the field is missing or negative. */
function numberOf(value: unknown): number | null {
  const number = Number(value ?? -1);
  return number >= 0 ? number : null;
}
