import { LockError, messageOf, TimeoutError, warn } from "../protocol/errors.js";
import {
  allowedTtl,
  GRACE,
  type Holder,
  isTransient,
  type Reply,
  TTL_LIMIT_MEMORY,
} from "../protocol/protocol.js";
import type { Clock, Timer } from "./clock.js";
import type { Request } from "./request.js";
import { Scheduler } from "./scheduler.js";
import type { Subscriber } from "./subscriber.js";

/** How often a session in use looks for idle connections, and for a client that closed in silence. */
const SWEEP_INTERVAL = 200;

interface OwnConnections {
  readonly hasConnections: boolean;
  closeIdle(unusedFor?: number): void;
}

export interface Waiter {
  /** Resolves when the server has nothing left of the waiter. */
  cancel(reason: unknown): Promise<void>;
}

/** What the locks of one client, or of one quorum, share. */
export abstract class Session {
  readonly scheduler: Scheduler;
  readonly subscriber: Subscriber | undefined;
  protected abstract readonly pools: readonly OwnConnections[];
  readonly #waiters = new Set<Waiter>();
  #sweeper: Timer | undefined;
  #isClosed = false;
  #isInOutage = false;
  #ttlLimit = { ttl: Infinity, until: 0 };

  constructor(readonly clock: Clock) {
    this.scheduler = new Scheduler(clock);
  }

  abstract holder(key: string, owner: string, ttl: number): Holder;
  abstract send(request: Request): Promise<Reply | undefined>;
  abstract retryPause(failures: number, longest?: number): number;
  abstract isClientClosed(): boolean;
  /** Why the client has no connection, if it is known to have none. */
  abstract outage(): unknown;
  protected abstract awaitsTls(): boolean;

  /** The error of a call whose time is over, and whose attempts have shown no cause. */
  timeoutError(what: string, reason = "no reply from the server"): unknown {
    // A plain port takes a handshake for the start of a command, and waits for the rest.
    const stalled = "no TLS handshake has finished: the port has no TLS, or the server is silent";
    return (
      this.outage() ?? new TimeoutError(`timeout ${what}: ${this.awaitsTls() ? stalled : reason}`)
    );
  }

  /** The longest lease that the server is known to allow. */
  ttlLimit(now: number): number {
    return now < this.#ttlLimit.until ? this.#ttlLimit.ttl : Infinity;
  }

  /** The ttl to ask for instead, if the error refuses `asked` and `atLeast` is still allowed. */
  lowerTtl(error: unknown, asked: number, atLeast: number): number | undefined {
    const ttl = allowedTtl(error, asked);
    if (ttl === undefined) return undefined;
    this.#ttlLimit = { ttl, until: this.clock.now() + TTL_LIMIT_MEMORY };
    return ttl >= atLeast ? ttl : undefined;
  }

  noteOutage(cause: unknown): void {
    if (this.#isInOutage) return;
    this.#isInOutage = true;
    warn(`cannot reach the server, still waiting: ${messageOf(cause)}`);
  }

  noteReply(): void {
    this.#isInOutage = false;
  }

  mayRetry(error: unknown): boolean {
    return isTransient(error) && !this.isClientClosed();
  }

  addWaiter(waiter: Waiter): void {
    if (this.#isClosed) throw closedError();
    this.#waiters.add(waiter);
    this.startSweeping();
  }

  removeWaiter(waiter: Waiter): void {
    this.#waiters.delete(waiter);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.clock.before(this.clock.now() + GRACE, this.#failWaiters(closedError()));
    this.#closeIdle(0);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  protected get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  protected startSweeping(): void {
    this.#sweeper ??= this.clock.every(SWEEP_INTERVAL, () => this.sweep());
  }

  protected sweep(): void {
    if (this.isClientClosed()) {
      void this.#failWaiters(clientClosedError(this.outage()));
      this.#closeIdle(0);
    } else {
      this.subscriber?.stopIfIdle();
      // A server with a queue takes a closed connection for the death of the waiters that last used it.
      if (this.#waiters.size === 0 || !this.subscriber) this.#closeIdle();
    }
    if (this.#waiters.size > 0 || this.subscriber?.isRunning) return;
    if (this.pools.some((pool) => pool.hasConnections)) return;
    this.#sweeper?.cancel();
    this.#sweeper = undefined;
  }

  #closeIdle(unusedFor?: number): void {
    for (const pool of this.pools) pool.closeIdle(unusedFor);
  }

  #failWaiters(error: LockError): Promise<unknown> {
    this.subscriber?.stop();
    return Promise.all([...this.#waiters].map((waiter) => waiter.cancel(error)));
  }
}

function closedError(): LockError {
  return new LockError("closed", "the locks of this client are closed");
}

export function clientClosedError(cause: unknown): LockError {
  return new LockError("closed", "the Redis client was closed", { cause });
}
