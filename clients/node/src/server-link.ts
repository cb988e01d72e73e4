import type { Adapter, ClientEvents } from "./adapters/adapter.js";
import { IoRedisAdapter } from "./adapters/ioredis.js";
import { nodeRedisAdapter } from "./adapters/node-redis.js";
import type { Client, IoRedis } from "./clients.js";
import { Link } from "./link.js";
import { backoff, Claim, type Reply } from "./protocol.js";
import { Router } from "./router.js";
import { Subscriber } from "./subscriber.js";
import { type Request, Transport } from "./transport.js";

/** The link to a single server, the primary under Sentinel, or a cluster. */
export class ServerLink extends Link {
  readonly adapter: Adapter;
  override readonly subscriber: Subscriber;
  protected readonly routers: readonly [Router];
  readonly #transport: Transport;

  constructor(client: Client) {
    super();
    this.adapter = adapterOf(client, {
      onReconnect: () => {
        router.reset();
        this.subscriber.move();
      },
      onEnd: () => this.sweep(),
    });
    this.subscriber = new Subscriber(this.adapter);
    const router = new Router(this.adapter, {
      onOpen: () => this.startSweeping(),
      onDemotion: () => this.subscriber.move(),
    });
    this.routers = [router];
    this.#transport = new Transport(this.adapter, router);
  }

  claim(key: string, owner: string, ttl: number): Claim {
    return new Claim(this.adapter.keyPrefix, key, owner, ttl);
  }

  send(request: Request): Promise<Reply | undefined> {
    return this.#transport.send(request);
  }

  retryPause(failures: number, longest?: number): number {
    return backoff(failures, longest);
  }

  isClientClosed(): boolean {
    return this.adapter.isClosed();
  }

  outage(): unknown {
    return this.adapter.outage();
  }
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
