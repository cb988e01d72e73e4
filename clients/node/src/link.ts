import type { Adapter, ClientEvents } from "./adapters/adapter.js";
import { IoRedisAdapter } from "./adapters/ioredis.js";
import { nodeRedisAdapter } from "./adapters/node-redis.js";
import type { Client, IoRedis } from "./clients.js";
import { LockError } from "./errors.js";
import { GRACE } from "./protocol.js";
import { Router } from "./router.js";
import { Scheduler } from "./scheduler.js";
import { Subscriber } from "./subscriber.js";
import { Transport } from "./transport.js";
import { before } from "./waiting.js";

/** How often a link in use looks for idle connections, and for a client that closed in silence. */
const SWEEP_INTERVAL = 200;

interface Waiter {
  /** Resolves when the server has nothing left of the waiter. */
  cancel(reason: unknown): Promise<void>;
}

/** What the locks of one client share. */
export class Link {
  readonly adapter: Adapter;
  readonly transport: Transport;
  readonly subscriber: Subscriber;
  readonly scheduler = new Scheduler();
  readonly #router: Router;
  readonly #waiters = new Set<Waiter>();
  #sweeper: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(client: Client) {
    this.adapter = adapterOf(client, {
      onReconnect: () => {
        this.#router.reset();
        this.subscriber.move();
      },
      onEnd: () => this.#sweep(),
    });
    this.subscriber = new Subscriber(this.adapter);
    this.#router = new Router(this.adapter, {
      onOpen: () => this.#startSweeping(),
      onDemotion: () => this.subscriber.move(),
    });
    this.transport = new Transport(this.adapter, this.#router);
  }

  addWaiter(waiter: Waiter): void {
    if (this.#isClosed) throw closedError();
    this.#waiters.add(waiter);
    this.#startSweeping();
  }

  removeWaiter(waiter: Waiter): void {
    this.#waiters.delete(waiter);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await before(performance.now() + GRACE, this.#failWaiters(closedError()));
    this.#router.closeIdle(0);
  }

  #failWaiters(error: LockError): Promise<unknown> {
    this.subscriber.stop();
    return Promise.all([...this.#waiters].map((waiter) => waiter.cancel(error)));
  }

  #startSweeping(): void {
    this.#sweeper ??= setInterval(() => this.#sweep(), SWEEP_INTERVAL).unref();
  }

  #sweep(): void {
    if (this.adapter.isClosed()) {
      void this.#failWaiters(clientClosedError(this.adapter.outage()));
      this.#router.closeIdle(0);
    } else {
      this.subscriber.stopIfIdle();
      // The server takes a closed connection for the death of the waiters that last used it.
      if (this.#waiters.size === 0) this.#router.closeIdle();
    }
    if (this.#waiters.size > 0 || this.subscriber.isRunning || this.#router.hasConnections) return;
    clearInterval(this.#sweeper);
    this.#sweeper = undefined;
  }
}

function closedError(): LockError {
  return new LockError("closed", "the locks of this client are closed");
}

export function clientClosedError(cause: unknown): LockError {
  return new LockError("closed", "the Redis client was closed", { cause });
}

function adapterOf(client: Client, events: ClientEvents): Adapter {
  const { call, sendCommand, on } = Object(client);
  // Pipelines and transactions have the commands of a client, but no events.
  if (typeof on === "function") {
    if (typeof call === "function") return new IoRedisAdapter(client as IoRedis, events);
    if (typeof sendCommand === "function") return nodeRedisAdapter(client, events);
  }
  throw new TypeError(
    "client must be a client of ioredis, iovalkey or node-redis, and no pipeline",
  );
}

// Shared by the ESM and the CommonJS build, so that `close` of one reaches the waiters of the other.
// The number has to change with the interface of `Link`.
const LINKS = Symbol.for("redis-lock-client.links.2");
const shared = globalThis as { [LINKS]?: WeakMap<object, Link> };
shared[LINKS] ??= new WeakMap();
const links = shared[LINKS];

export function linkOf(client: Client): Link {
  // withAbortSignal() and its siblings in node-redis make a view of the client, often per call.
  const base: Client = Object(client)._self ?? client;
  let link = links.get(base);
  if (!link) {
    const isView = base !== client && Object.hasOwn(client, "_commandOptions");
    link = new Link(isView ? base : client);
    links.set(base, link);
  }
  return link;
}
