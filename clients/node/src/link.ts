import { LockError } from "./errors.js";
import { type Claim, GRACE, isTransient, type Reply } from "./protocol.js";
import type { Router } from "./router.js";
import { Scheduler } from "./scheduler.js";
import type { Subscriber } from "./subscriber.js";
import type { Request } from "./transport.js";
import { before } from "./waiting.js";

/** How often a link in use looks for idle connections, and for a client that closed in silence. */
const SWEEP_INTERVAL = 200;

interface Waiter {
  /** Resolves when the server has nothing left of the waiter. */
  cancel(reason: unknown): Promise<void>;
}

/** What the locks of one client, or of one quorum, share. */
export abstract class Link {
  readonly scheduler = new Scheduler();
  readonly subscriber: Subscriber | undefined;
  protected abstract readonly routers: readonly Router[];
  readonly #waiters = new Set<Waiter>();
  #sweeper: NodeJS.Timeout | undefined;
  #isClosed = false;

  abstract claim(key: string, owner: string, ttl: number): Claim;
  abstract send(request: Request): Promise<Reply | undefined>;
  abstract retryPause(failures: number, longest?: number): number;
  abstract isClientClosed(): boolean;
  /** Why the client has no connection, if it is known to have none. */
  abstract outage(): unknown;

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
    await before(performance.now() + GRACE, this.#failWaiters(closedError()));
    this.#closeIdle(0);
  }

  protected startSweeping(): void {
    this.#sweeper ??= setInterval(() => this.sweep(), SWEEP_INTERVAL).unref();
  }

  protected sweep(): void {
    if (this.isClientClosed()) {
      void this.#failWaiters(clientClosedError(this.outage()));
      this.#closeIdle(0);
    } else {
      this.subscriber?.stopIfIdle();
      // The server takes a closed connection for the death of the waiters that last used it.
      if (this.#waiters.size === 0) this.#closeIdle();
    }
    if (this.#waiters.size > 0 || this.subscriber?.isRunning) return;
    if (this.routers.some((router) => router.hasConnections)) return;
    clearInterval(this.#sweeper);
    this.#sweeper = undefined;
  }

  #closeIdle(unusedFor?: number): void {
    for (const router of this.routers) router.closeIdle(unusedFor);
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
