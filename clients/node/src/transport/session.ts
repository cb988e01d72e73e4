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

/**
 * How often an active session closes idle connections, and checks whether the Redis client was
 * closed without an event.
 */
const SWEEP_INTERVAL = 200;

interface OwnConnections {
  readonly hasConnections: boolean;
  closeIdle(unusedFor?: number): void;
}

export interface Waiter {
  /** Cancels the wait. Resolves once the waiter's requests have been undone on the server. */
  cancel(reason: unknown): Promise<void>;
}

/**
 * The state that all locks of one Redis client or `Quorum` share: connections, timers and waiters.
 */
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
  /** A caller that has just read the clock may pass the time, which saves another reading. */
  abstract send(request: Request, now?: number): Promise<Reply | undefined>;
  abstract retryPause(failures: number, longest?: number): number;
  abstract isClientClosed(): boolean;
  /**
   * Returns the connection's error if the client is known to be disconnected, or else undefined.
   */
  abstract outage(): unknown;
  protected abstract awaitsTls(): boolean;

  /** Builds the error for a call that timed out without any more specific failure. */
  timeoutError(what: string, reason = "no reply from the server"): unknown {
    // A port without TLS reads a TLS handshake as an incomplete command, and so never answers it.
    const stalled = "no TLS handshake has finished: the port has no TLS, or the server is silent";
    return (
      this.outage() ?? new TimeoutError(`timeout ${what}: ${this.awaitsTls() ? stalled : reason}`)
    );
  }

  /** Returns the server's ttl limit if a recent refusal has shown it, or else Infinity. */
  ttlLimit(now: number): number {
    return now < this.#ttlLimit.until ? this.#ttlLimit.ttl : Infinity;
  }

  /**
   * If `error` refuses the ttl `asked` as too long, remembers the server's limit. Returns that
   * limit as the next ttl to try, unless it is below `atLeast`.
   */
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
      // Keep idle connections while calls wait in a server's queue. If the connection that a waiter
      // last used closes, the server assumes that the waiter has died. A quorum has no such rule.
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
