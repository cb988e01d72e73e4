import { EventEmitter } from "node:events";
import type { InMemory } from "../adapters/clients.js";
import { inByteOrder } from "../api/keys.js";
import { setSession } from "../api/sessions.js";
import { eventQueue } from "../lease/event-queue.js";
import { randomId } from "../protocol/protocol.js";
import { Clock } from "../transport/clock.js";
import { inFrontOf } from "./data-client.js";
import { MemoryAdapter, unsupported } from "./memory-adapter.js";
import { MemorySession } from "./memory-session.js";

/**
 * The implementation of `MemoryServer`. memory-server.ts exports it with typed constructors and
 * docs.
 */
export class MemoryServer extends EventEmitter implements InMemory {
  readonly #clock = new Clock();
  readonly #adapter = new MemoryAdapter(this.#clock);
  readonly #session = new MemorySession(() => this.#adapter, this.#clock);

  constructor(data?: object) {
    super();
    if (data !== undefined && typeof Object(data).get !== "function") {
      throw new TypeError("data must be a Redis client or a mock of one, such as ioredis-mock");
    }
    this.#adapter.data = data;
    const client = data ? inFrontOf(data, this) : this;
    setSession(client, this.#session);
    // biome-ignore lint/correctness/noConstructorReturn: only a proxy can have all that `data` has
    return client;
  }

  /**
   * Makes another owner hold `key` exclusively, until `revoke`. Throws if the key is already held.
   */
  occupy(key: string): void {
    checkKey(key);
    const ask = { id: randomId(), owner: "MemoryServer", ttl: Infinity };
    if (!this.#adapter.table.acquire(key, ask, this.#clock.now())) {
      throw new Error(`MemoryServer cannot occupy ${JSON.stringify(key)}: it is held already`);
    }
  }

  /**
   * Ends every hold on a key. Its holders and the listeners are told of the loss at once, and the
   * next waiter gets the lock. Throws if nobody holds the key.
   */
  revoke(key: string): void {
    checkKey(key);
    const { table } = this.#adapter;
    const now = this.#clock.now();
    const { holds } = table.settle(key, now);
    if (holds.length === 0) {
      throw new Error(`MemoryServer cannot revoke ${JSON.stringify(key)}: nobody holds it`);
    }
    for (const { ask, token } of holds) table.setLease(key, ask.owner, token, 0, now);
    this.#adapter.watchExpiry(key);
    this.#session.scheduler.revoke(holds.map(({ token }) => token));
    eventQueue.flush();
  }

  /**
   * Simulates an outage. While it is set to false, requests fail with ECONNREFUSED and leases
   * expire.
   */
  setReachable(isReachable: boolean): void {
    if (typeof isReachable !== "boolean") throw new TypeError("setReachable needs true or false");
    this.#adapter.isReachable = isReachable;
  }

  /** Returns the keys that are held now, sorted. */
  heldKeys(): string[] {
    return inByteOrder(this.#adapter.table.heldKeys(this.#clock.now()));
  }

  /** Always rejects, because a `MemoryServer` without a data client supports only locks. */
  async sendCommand(..._words: unknown[]): Promise<never> {
    throw unsupported("sendCommand()");
  }
}

// Define common Redis methods that throw a clear error, for code that also stores data through this
// client. A proxy for all method names would not do: it would also appear to have `then`, and the
// hooks that frameworks look for.
const COMMON_METHODS = `call decr del eval evalsha exists expire get hGet hGetAll hSet hget hgetall
  hset incr incrBy incrby mGet mget multi ping pipeline publish set setEx setex subscribe`;
for (const name of COMMON_METHODS.split(/\s+/)) {
  Object.defineProperty(MemoryServer.prototype, name, {
    writable: true,
    configurable: true,
    value() {
      throw unsupported(`${name}()`);
    },
  });
}

function checkKey(key: string): void {
  if (typeof key !== "string") throw new TypeError("key must be a string");
}
