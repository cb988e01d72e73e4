import { LockError, TimeoutError } from "./errors.js";
import { Lease } from "./lease.js";
import { clientClosedError, type Link } from "./link.js";
import type { Settings } from "./options.js";
import { CANCELLATION_GRACE, type Claim, GRACE, isTransient, type Reply } from "./protocol.js";
import { Term } from "./term.js";
import { Request } from "./transport.js";
import { before } from "./waiting.js";

export const TOO_SLOW = "the lease expired before the reply arrived; raise ttl";

/** One call's wait for a lock. It yields a lease, or leaves nothing behind on the server. */
export abstract class Acquisition<L extends Link> {
  protected readonly wasClientOpen: boolean;
  protected deadline: number;
  protected wake: ((message?: string) => void) | undefined;
  protected cause: unknown;
  protected wasSent = false;
  protected isOver = false;
  /** The token that the caller got. */
  protected token: number | undefined;
  #request: Request | undefined;
  #cancellation: { readonly reason: unknown } | undefined;

  constructor(
    protected readonly link: L,
    protected readonly settings: Settings,
  ) {
    this.deadline = performance.now() + settings.wait;
    this.wasClientOpen = !link.isClientClosed();
  }

  async run(): Promise<Lease> {
    this.link.addWaiter(this);
    try {
      const lease = await this.obtain();
      this.throwIfCancelled();
      this.token = lease.token;
      return lease;
    } catch (error) {
      // The program may end at once, and the background with it.
      const until = Math.min(performance.now() + CANCELLATION_GRACE, this.deadline + GRACE);
      await before(until, this.cancel(error));
      throw error;
    } finally {
      this.isOver = true;
      this.link.removeWaiter(this);
    }
  }

  /** Ends the wait. Resolves when the place or the grant is given up. */
  async cancel(reason: unknown): Promise<void> {
    if (this.isOver) return;
    this.#cancellation ??= { reason };
    this.#endRequest();
    this.wake?.();
    await this.giveUp();
  }

  protected abstract obtain(): Promise<Lease>;

  /** Undoes what was sent. May be called several times. */
  protected abstract giveUp(): Promise<void>;

  protected nextWake(): Promise<string | undefined> {
    return new Promise((resolve) => {
      this.wake = resolve;
    });
  }

  protected newTerm(now: number): Term {
    const { ttl, renew, holdAtLeast } = this.settings;
    return new Term(ttl, !renew, now + holdAtLeast);
  }

  /** The lease of a grant, started anew if the reply was late. Undefined if it has ended. */
  protected async runningLease(
    claim: Claim,
    token: number,
    sent: number,
    granted: number,
    restarts = false,
  ): Promise<Lease | undefined> {
    const { ttl } = claim;
    const now = performance.now();
    const term = this.newTerm(now);
    term.start(sent, granted);
    if (restarts || now > sent + ttl / 3) {
      const until = Math.min(this.deadline + GRACE, now + ttl);
      const renewal = new Request(claim.renew(token, ttl), "renewal", until);
      renewal.lease = ttl;
      const reply = await this.send(renewal);
      if (reply?.error) throw reply.error;
      if ((!reply || renewal.attempts > 1) && !claim.isQuorum) term.noteUnanswered(ttl);
      if (reply) term.start(reply.sent, claim.renewedFor(reply, ttl));
    }
    return performance.now() < term.end ? new Lease(this.link, claim, token, term) : undefined;
  }

  /** Resolves to the reply, or to undefined when the request has expired. */
  protected async send(request: Request): Promise<Reply | undefined> {
    this.throwIfCancelled();
    this.#request = request;
    const reply = await before(request.expires, this.link.send(request));
    this.#endRequest();
    this.throwIfCancelled();
    // Only a closed client makes a transient error final.
    if (reply?.error && isTransient(reply.error) && this.wasClientOpen) {
      throw clientClosedError(this.link.outage() ?? reply.error);
    }
    this.cause = reply ? undefined : (request.cause ?? this.cause);
    return reply;
  }

  protected throwIfCancelled(): void {
    if (this.#cancellation) throw this.#cancellation.reason;
  }

  protected busy(): LockError {
    const { key, wait } = this.settings;
    return new LockError("busy", `the lock ${JSON.stringify(key)} was not free within ${wait} ms`);
  }

  protected failure(reason: string): unknown {
    const message = `timeout acquiring ${JSON.stringify(this.settings.key)}: ${reason}`;
    return this.cause ?? this.link.outage() ?? new TimeoutError(message);
  }

  #endRequest(): void {
    if (this.#request?.attempts) this.wasSent = true;
    this.#request?.cancel();
    this.#request = undefined;
  }
}
