import type { Adapter, ClientEvents } from "../adapters/adapter.js";
import { backoff, Holder, type Reply } from "../protocol/protocol.js";
import type { Clock } from "./clock.js";
import { KeyCheck } from "./key-check.js";
import type { Request } from "./request.js";
import { Router } from "./router.js";
import { Session } from "./session.js";
import { Subscriber } from "./subscriber.js";
import { Transport } from "./transport.js";

/** The session for a single server, a primary under Sentinel, or a cluster. */
export class ServerSession extends Session {
  readonly adapter: Adapter;
  readonly keyCheck = new KeyCheck(this);
  /** Whether a refusal due to the server's quiet time has been logged since the last grant. */
  hasLoggedQuiet = false;
  override readonly subscriber: Subscriber;
  protected readonly pools: readonly [Router];
  readonly #transport: Transport;

  constructor(adapt: (events: ClientEvents) => Adapter, clock: Clock) {
    super(clock);
    this.adapter = adapt({
      onReconnect: () => {
        router.reset();
        this.subscriber.move();
      },
      onEnd: () => this.sweep(),
    });
    this.subscriber = new Subscriber(this.adapter, clock);
    const router = new Router(this.adapter, clock, {
      onOpen: () => this.startSweeping(),
      onDemotion: () => this.subscriber.move(),
    });
    this.pools = [router];
    this.#transport = new Transport(this.adapter, clock, router);
  }

  holder(key: string, owner: string, ttl: number): Holder {
    return new Holder(this.adapter.keyPrefix, key, owner, ttl);
  }

  send(request: Request, now?: number): Promise<Reply | undefined> {
    return this.#transport.send(request, now);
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

  protected awaitsTls(): boolean {
    return this.adapter.awaitsTls?.() ?? false;
  }
}
