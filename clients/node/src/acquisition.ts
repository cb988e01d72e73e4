import { LockError, TimeoutError } from "./errors.js";
import { Lease } from "./lease.js";
import { clientClosedError, type Link } from "./link.js";
import type { Settings } from "./options.js";
import {
  CANCELLATION_GRACE,
  Claim,
  type Command,
  confirms,
  decodeAcquire,
  decodeNotification,
  GRACE,
  isTransient,
  MIN_BACKOFF,
  type Reply,
  randomId,
  WITHDRAW,
} from "./protocol.js";
import { type Priority, Request } from "./transport.js";
import { before } from "./waiting.js";

/** A timeout that fires later than this shows that the event loop was blocked. */
const STALL = 20;
const TOO_SLOW = "the lease expired before the reply arrived; raise ttl";

/** One call's wait for a lock. It yields a lease, or leaves nothing behind on the server. */
export class Acquisition {
  readonly #claim: Claim;
  #deadline: number;
  readonly #wasClientOpen: boolean;
  #id = randomId();
  #request: Request | undefined;
  #wake: ((message?: string) => void) | undefined;
  #cancellation: { readonly reason: unknown } | undefined;
  #withdrawal: Promise<void> | undefined;
  #cause: unknown;
  #wasSent = false;
  #isOver = false;
  /** The token that the caller got. */
  #token: number | undefined;

  constructor(
    private readonly link: Link,
    private readonly settings: Settings,
  ) {
    this.#claim = new Claim(link.adapter.keyPrefix + settings.key, settings.owner, settings.ttl);
    this.#deadline = performance.now() + settings.wait;
    this.#wasClientOpen = !link.adapter.isClosed();
  }

  async run(): Promise<Lease> {
    const { link } = this;
    link.addWaiter(this);
    try {
      for (;;) {
        const lease = await this.#waitForGrant();
        this.#throwIfCancelled();
        link.subscriber.remove(this.#id);
        if (lease) {
          this.#token = lease.token;
          return lease;
        }
        this.#id = randomId();
      }
    } catch (error) {
      link.subscriber.remove(this.#id);
      // The program may end at once, and the background with it.
      const until = Math.min(performance.now() + CANCELLATION_GRACE, this.#deadline + GRACE);
      await before(until, this.cancel(error));
      throw error;
    } finally {
      this.#isOver = true;
      link.removeWaiter(this);
    }
  }

  /** Ends the wait. Resolves when the place or the grant is given up. */
  async cancel(reason: unknown): Promise<void> {
    if (this.#isOver) return;
    this.#cancellation ??= { reason };
    this.#endRequest();
    this.#wake?.();
    if (this.#wasSent && this.#wasClientOpen) this.#withdrawal ??= this.#withdraw(this.#id);
    await this.#withdrawal;
  }

  /** Resolves to undefined if the id is used up, by a grant that ended before it could be used. */
  async #waitForGrant(): Promise<Lease | undefined> {
    const { subscriber } = this.link;
    const { keep } = this.settings;
    let joinsQueue = subscriber.isRunning;
    const firstSent = performance.now();
    while (performance.now() < this.#deadline) {
      this.#throwIfCancelled();
      // Set up first: a notification can overtake the reply.
      const notified = new Promise<string | undefined>((resolve) => {
        this.#wake = resolve;
      });
      if (joinsQueue) subscriber.add(this.#id, (message) => this.#wake?.(message));
      const options = joinsQueue ? ["QUEUE", `${keep}`, "NOTIFY", subscriber.channel] : [];
      const reply = await this.#send(this.#command(this.#id, options), "acquire", this.#deadline);
      if (!reply) continue;
      const result = decodeAcquire(reply);
      if (result.kind === "failed") throw result.error;
      if (result.kind === "granted") return this.#accept(result.token, reply.sent);
      if (result.kind === "ended") return undefined;
      if (joinsQueue) {
        const until = Math.min(reply.sent + this.#pollInterval(), this.#deadline);
        const message = await before(until, notified);
        const lease = message && this.#announcedLease(message, firstSent);
        if (lease) return lease;
      }
      joinsQueue = true;
    }
    return this.#lastRequest();
  }

  #pollInterval(): number {
    const { keep, ttl } = this.settings;
    if (!this.link.subscriber.isRefused) return keep / 3;
    return Math.max(Math.min(keep, ttl) / 3, MIN_BACKOFF);
  }

  /** The grant in a notification, if enough of it is left to claim it. */
  #announcedLease(message: string, firstSent: number): Lease | undefined {
    const { keep, ttl } = this.settings;
    const grant = decodeNotification(message, firstSent);
    if (!grant) return undefined;
    const now = performance.now();
    const left = Math.min(grant.keptUntil - now, ttl);
    if (left < Math.min(ttl, keep) / 2) return undefined;
    return new Lease(this.link, this.#claim, grant.token, now + left, false);
  }

  async #lastRequest(): Promise<Lease> {
    const { key, wait } = this.settings;
    const priority = this.#wasSent ? "release" : "acquire";
    const command = this.#command(this.#id, WITHDRAW);
    let reply = await this.#send(command, priority, this.#deadline + GRACE);
    if (!reply && performance.now() > this.#deadline + GRACE + STALL) {
      // The event loop was blocked, so the server may have had no chance to reply.
      this.#deadline = performance.now() + CANCELLATION_GRACE - GRACE;
      reply = await this.#send(command, priority, this.#deadline + GRACE);
    }
    if (!reply) throw this.#failure("no reply from the server");
    const result = decodeAcquire(reply);
    if (result.kind === "failed") throw result.error;
    if (result.kind !== "granted") {
      this.#wasSent = false;
      throw new LockError("busy", `the lock ${JSON.stringify(key)} was not free within ${wait} ms`);
    }
    const lease = await this.#accept(result.token, reply.sent);
    if (!lease) throw this.#failure(TOO_SLOW);
    return lease;
  }

  /** Turns a grant into a lease that is still running, or releases it. */
  async #accept(token: number, sent: number): Promise<Lease | undefined> {
    const claim = this.#claim;
    const limit = this.#deadline + GRACE;
    let end = sent + claim.ttl;
    if (performance.now() > sent + claim.ttl / 3) {
      const until = Math.min(limit, performance.now() + claim.ttl);
      const renewal = await this.#send(claim.renew(token), "renewal", until);
      if (renewal && !confirms(renewal)) return undefined;
      if (renewal) end = renewal.sent + claim.ttl;
    }
    if (performance.now() < end) return new Lease(this.link, claim, token, end);
    if (!(await this.#send(claim.release(token), "release", limit))) throw this.#failure(TOO_SLOW);
    return undefined;
  }

  #command(id: string, options: readonly string[]): Command {
    return this.#claim.acquire(id, [...this.settings.mode, ...options]);
  }

  /** Resolves to the reply, or to undefined when the time is over. */
  async #send(command: Command, priority: Priority, until: number): Promise<Reply | undefined> {
    this.#throwIfCancelled();
    const request = this.#newRequest(this.#id, command, priority, until);
    this.#request = request;
    const reply = await before(until, this.link.transport.send(request));
    this.#endRequest();
    this.#throwIfCancelled();
    // Only a closed client makes a transient error final.
    if (reply?.error && isTransient(reply.error) && this.#wasClientOpen) {
      throw clientClosedError(this.link.adapter.outage() ?? reply.error);
    }
    this.#cause = reply ? undefined : (request.cause ?? this.#cause);
    return reply;
  }

  #newRequest(id: string, command: Command, priority: Priority, until: number): Request {
    const request = new Request(command, priority, until);
    if (command[0] === "LOCK.ACQUIRE") request.onStrayReply = (reply) => this.#undo(id, reply);
    return request;
  }

  #endRequest(): void {
    if (this.#request?.attempts) this.#wasSent = true;
    this.#request?.cancel();
    this.#request = undefined;
  }

  async #withdraw(id: string): Promise<void> {
    const until = performance.now() + this.settings.keep + this.#claim.ttl;
    const request = this.#newRequest(id, this.#command(id, WITHDRAW), "withdrawal", until);
    const reply = await this.link.transport.send(request);
    const result = reply && decodeAcquire(reply);
    if (result?.kind === "granted") await this.#releaseUnwanted(result.token);
  }

  async #releaseUnwanted(token: number): Promise<void> {
    if (token === this.#token) return;
    const until = performance.now() + this.#claim.ttl;
    await this.link.transport.send(new Request(this.#claim.release(token), "withdrawal", until));
  }

  /** A client's offline queue can deliver a request after the server forgot its withdrawal. */
  #undo(id: string, reply: Reply): void {
    if (!this.#isOver && id === this.#id) return;
    const result = decodeAcquire(reply);
    if (result.kind === "granted") void this.#releaseUnwanted(result.token);
    if (result.kind === "queued") void this.#withdraw(id);
  }

  #throwIfCancelled(): void {
    if (this.#cancellation) throw this.#cancellation.reason;
  }

  #failure(reason: string): unknown {
    const message = `timeout acquiring ${JSON.stringify(this.settings.key)}: ${reason}`;
    return this.#cause ?? this.link.adapter.outage() ?? new TimeoutError(message);
  }
}
