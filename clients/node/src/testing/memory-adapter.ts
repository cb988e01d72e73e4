import { type Adapter, type Connection, PRIMARY } from "../adapters/adapter.js";
import { GUARD } from "../protocol/protocol.js";
import type { Clock, Timer } from "../transport/clock.js";
import { runOn } from "./data-client.js";
import { type Ask, type LockState, LockTable } from "./lock-table.js";

/** The default of the server's `lock.max-keep`. */
const MAX_KEEP = 60_000;
const MAX_OWNER_BYTES = 512;
const MAX_LIMIT = 2 ** 32 - 1;
const MAX_PERMITS = 1000;
const MAX_GRANTS_SHOWN = 100;

/**
 * An adapter that answers requests from an in-memory table, in place of a Redis client and server.
 */
export class MemoryAdapter implements Adapter {
  readonly keyPrefix = "";
  readonly bypass = "never";
  /**
   * The locks. Their notifications carry only the request id, so a waiter asks again for its token.
   */
  readonly table = new LockTable((id) => this.#subscriber?.(id));
  isReachable = true;
  /** The client that runs guarded writes, if the test has given one. */
  data: object | undefined;
  #subscriber: ((message: string) => void) | undefined;
  readonly #expiries = new Map<string, Timer>();

  constructor(private readonly clock: Clock) {}

  checkInternals(): void {}

  isClosed(): boolean {
    return false;
  }

  outage(): unknown {
    if (this.isReachable) return undefined;
    const message = "connect ECONNREFUSED: the MemoryServer is set to be unreachable";
    return Object.assign(new Error(message), { code: "ECONNREFUSED" });
  }

  serverOf(): string {
    return PRIMARY;
  }

  servers(): string[] {
    return [PRIMARY];
  }

  async send(command: readonly (string | Buffer)[]): Promise<unknown> {
    if (!this.isReachable) throw this.outage();
    const [name = "", key = "", ...args] = command.map(String);
    if (name === GUARD && this.data) {
      const { holds } = this.table.settle(key, this.clock.now());
      if (holds.some(({ token }) => `${token}` === args[0]))
        return runOn(this.data, command.slice(3));
      throw new Error("NOTHELD the token does not hold this lock");
    }
    const reply = this.#run(name, key, args);
    this.watchExpiry(key);
    return reply;
  }

  open(): Connection {
    return {
      broken: new Promise(() => {}),
      send: async (command) => (command[0] === "PING" ? "PONG" : this.send(command)),
      subscribe: async (_channel, listener) => {
        this.#subscriber = listener;
      },
      close() {},
    };
  }

  /**
   * If `key` has waiters, sets a timer to hand the lock over when the next lease or queue entry
   * expires.
   */
  watchExpiry(key: string): void {
    this.#expiries.get(key)?.cancel();
    this.#expiries.delete(key);
    const now = this.clock.now();
    const { holds, queue } = this.table.settle(key, now);
    if (queue.length === 0) return;
    const due = [...holds, ...queue].reduce((first, { ends }) => Math.min(first, ends), Infinity);
    const timer = this.clock.after(due - now, () => this.watchExpiry(key));
    this.#expiries.set(key, timer);
  }

  #run(name: string, key: string, args: string[]): unknown {
    const { table } = this;
    const [owner = ""] = args;
    const now = this.clock.now();
    switch (name) {
      case "LOCK.ACQUIRE":
        return table.acquire(key, askOf(args), now);
      case "LOCK.RENEW":
        return table.setLease(key, owner, Number(args[3]), positive("ttl", args[1]), now);
      case "LOCK.RELEASE":
        return table.setLease(key, owner, Number(args[2]), 0, now);
      case "LOCK.INFO":
        return infoOf(table.settle(key, now), now);
      default:
        throw unsupported(name);
    }
  }
}

/**
 * Builds the error for an unsupported command. It starts with `ERR`, so the package does not retry.
 */
export function unsupported(command: string): Error {
  return new Error(
    `ERR MemoryServer does not run ${command}: it has locks only, and no guarded writes, ` +
      "other Redis commands or quorum commands. Give it a client for the data, or use a real server",
  );
}

function askOf([owner = "", ttl, ...options]: string[]): Ask {
  const valueAfter = (name: string) =>
    options.includes(name) ? options[options.indexOf(name) + 1] : undefined;
  const isShared = options.includes("SHARED");
  const size = valueAfter("LIMIT");
  const keep = options.includes("QUEUE") ? Number(valueAfter("QUEUE")) : undefined;
  if (owner === "" || Buffer.byteLength(owner) > MAX_OWNER_BYTES) {
    throw new Error(`ERR owner must be 1 to ${MAX_OWNER_BYTES} bytes long`);
  }
  if (owner === "*") throw new Error("ERR REQID needs an owner of yours, not '*'");
  if (isShared && size) throw new Error("ERR SHARED and LIMIT can't be given together");
  if (keep && keep > MAX_KEEP) throw new Error("ERR QUEUE is longer than lock.max-keep allows");
  const limit = size ? positive("LIMIT", size, MAX_LIMIT) : isShared ? Infinity : undefined;
  const permits = permitsOf(valueAfter("PERMITS"), size);
  return { id: valueAfter("REQID") ?? "", owner, ttl: positive("ttl", ttl), limit, permits, keep };
}

function permitsOf(word: string | undefined, limit: string | undefined): number {
  if (word === undefined) return 1;
  const permits = positive("PERMITS", word);
  if (permits > MAX_PERMITS) throw new Error(`ERR PERMITS is greater than ${MAX_PERMITS}`);
  if (limit === undefined) throw new Error("ERR PERMITS needs LIMIT");
  if (permits > Number(limit)) throw new Error("ERR PERMITS is greater than LIMIT");
  return permits;
}

function positive(name: string, word: string | undefined, max = Number.MAX_SAFE_INTEGER): number {
  const value = Number(word);
  if (value >= 1 && value <= max) return value;
  throw new Error(`ERR ${name} is not an integer or out of range`);
}

function infoOf({ holds, queue }: LockState, now: number): object {
  const grants = holds.map(({ ask, token, ends }) => {
    const ttl = ends === Infinity ? -1 : Math.ceil(ends - now);
    return { owner: ask.owner, token, ttl, permits: ask.permits };
  });
  return {
    state: holds.length > 0 ? "held" : "free",
    mode: holds[0]?.ask.limit === undefined ? "exclusive" : "shared",
    ttl: grants.reduce((longest, { ttl }) => Math.max(longest, ttl), -2),
    waiters: queue.length,
    grants: grants.slice(0, MAX_GRANTS_SHOWN),
  };
}
