import { Lease } from "../lease/lease.js";
import { Term } from "../lease/term.js";
import { LockError, messageOf, withTtl } from "../protocol/errors.js";
import {
  CANCELLATION_GRACE,
  GRACE,
  type Holder,
  isTransient,
  type Reply,
} from "../protocol/protocol.js";
import type { Clock } from "../transport/clock.js";
import { Request } from "../transport/request.js";
import { clientClosedError, type Session } from "../transport/session.js";
import type { Settings } from "./settings.js";

const TOO_SLOW = "the lease expired before the reply arrived; raise ttl";

/**
 * It takes two failures to log an outage, since one may only mean that an idle connection closed.
 */
const FAILURES_OF_AN_OUTAGE = 2;

/** One call's wait for a lock. It ends with a lease, or undoes its requests on the server. */
export abstract class Acquisition<S extends Session> {
  readonly startedAt: number;
  protected readonly wasClientOpen: boolean;
  protected readonly clock: Clock;
  /** The time at which the caller's `wait` is over. */
  protected readonly deadline: number;
  /**
   * The time at which the call gives up on a silent server: `deadline` plus the failover timeout.
   */
  protected end: number;
  protected ttl: number;
  protected wake: ((message?: string) => void) | undefined;
  protected cause: unknown;
  protected wasSent = false;
  protected isOver = false;
  /**
   * The token of the lease that `run` returned, which must not be released as an unwanted grant.
   */
  protected token: number | undefined;
  #request: Request | undefined;
  #cancellation: { readonly reason: unknown } | undefined;

  constructor(
    protected readonly session: S,
    protected readonly settings: Settings,
  ) {
    const { wait, ttl, followsLimit, holdAtLeast, failoverTimeout = GRACE } = settings;
    this.clock = session.clock;
    const now = this.clock.now();
    this.startedAt = now;
    this.deadline = now + wait;
    this.end = this.deadline + failoverTimeout;
    const ttlLimit = session.ttlLimit(now);
    this.ttl = followsLimit && ttlLimit >= holdAtLeast ? Math.min(ttl, ttlLimit) : ttl;
    this.wasClientOpen = !session.isClientClosed();
  }

  async run(): Promise<Lease> {
    this.session.addWaiter(this);
    try {
      let lease: Lease | undefined;
      for (let now = this.startedAt; ; now = this.clock.now()) {
        lease = await this.obtain(now);
        this.throwIfCancelled();
        if (lease) break;
      }
      this.token = lease.token;
      const { holdAtMost } = this.settings;
      if (holdAtMost) lease.term.maxHoldDeadline = this.clock.now() + holdAtMost;
      return lease;
    } catch (error) {
      // Wait briefly for the clean-up. The program may exit as soon as it gets the error, and a
      // clean-up in the background would then never finish.
      const until = Math.min(this.clock.now() + CANCELLATION_GRACE, this.end);
      await this.clock.before(until, this.cancel(error));
      throw error;
    } finally {
      this.isOver = true;
      this.session.removeWaiter(this);
    }
  }

  /** Cancels the wait. Resolves once the call has left the queue, or released an unused grant. */
  async cancel(reason: unknown): Promise<void> {
    if (this.isOver) return;
    this.#cancellation ??= { reason };
    this.#endRequest();
    this.wake?.();
    await this.giveUp();
  }

  /** Tries to get a lease. If it resolves to undefined, `run` calls it again. */
  protected abstract obtain(now: number): Promise<Lease | undefined>;

  /** Undoes this call's requests on the server. It may be called several times. */
  protected abstract giveUp(): Promise<void>;

  protected nextWake(): Promise<string | undefined> {
    return new Promise((resolve) => {
      this.wake = resolve;
    });
  }

  protected newTerm(now: number): Term {
    const { renew, holdAtLeast, followsLimit } = this.settings;
    return new Term(this.ttl, !renew, now + holdAtLeast, followsLimit);
  }

  /**
   * Lowers a default ttl to the server's limit, if `error` refuses it as too long. Returns true if
   * the request should be sent again.
   */
  protected lowerTtl(error: unknown): boolean {
    const { followsLimit, holdAtLeast } = this.settings;
    const ttl = error && followsLimit && this.session.lowerTtl(error, this.ttl, holdAtLeast);
    if (typeof ttl !== "number") return false;
    this.ttl = ttl;
    return true;
  }

  /**
   * Logs an outage after repeated failures. Nothing is logged once the wait is over, because the
   * caller then gets the failure as its error.
   */
  protected noteFailure(error: unknown, failures: number): void {
    if (failures < FAILURES_OF_AN_OUTAGE || this.isOver || this.clock.now() >= this.deadline)
      return;
    this.session.noteOutage(this.session.outage() ?? error);
  }

  /** Returns the lease for a grant, or undefined if the reply took more than a third of the ttl. */
  protected freshLease(holder: Holder, token: number, sent: number): Lease | undefined {
    const now = this.clock.now();
    if (now > sent + this.ttl / 3) return undefined;
    const term = this.newTerm(now);
    term.start(sent, this.ttl);
    return new Lease(this.session, holder, token, term);
  }

  /**
   * Returns the lease for a grant, or undefined if it has already expired. The lease is renewed
   * first if the reply took more than a third of the ttl, or if `restarts` is true.
   */
  protected async runningLease(
    holder: Holder,
    token: number,
    sent: number,
    granted: number,
    restarts = false,
  ): Promise<Lease | undefined> {
    const { ttl } = this;
    const now = this.clock.now();
    const term = this.newTerm(now);
    term.start(sent, granted);
    if (restarts || now > sent + ttl / 3) {
      const until = Math.min(this.end, now + ttl);
      const renewal = new Request(holder.renew(token, ttl), "renewal", until);
      renewal.lease = ttl;
      const reply = await this.send(renewal);
      if (this.lowerTtl(reply?.error)) return this.runningLease(holder, token, sent, granted, true);
      if (reply?.error) throw reply.error;
      if ((!reply || renewal.attempts > 1) && !holder.isQuorum) term.noteUnanswered(ttl);
      if (reply) term.start(reply.sent, holder.renewedFor(reply, ttl));
    }
    return this.clock.now() < term.end ? new Lease(this.session, holder, token, term) : undefined;
  }

  /** Sends a request. Resolves to its reply, or to undefined if the request expires first. */
  protected async send(request: Request): Promise<Reply | undefined> {
    return this.endSend(request, await this.beginSend(request));
  }

  /** The part of `send` before its `await`. A free lock calls both parts, to save a promise. */
  protected beginSend(request: Request, now?: number): Promise<Reply | undefined> {
    this.throwIfCancelled();
    this.#request = request;
    // Report an outage only once per request. In a cluster, replies from other nodes mark the
    // outage as over, so each further failure would be logged again.
    request.onRetry = (error) => {
      if (request.attempts === FAILURES_OF_AN_OUTAGE) this.noteFailure(error, request.attempts);
    };
    void this.session.send(request, now);
    request.waitUntil(this.clock, request.expires);
    return request.reply;
  }

  protected endSend(request: Request, reply: Reply | undefined): Reply | undefined {
    this.#endRequest();
    this.throwIfCancelled();
    // The transport retries transient errors, so one arrives here only if the client was closed.
    if (reply?.error && isTransient(reply.error) && this.wasClientOpen) {
      throw clientClosedError(this.session.outage() ?? reply.error);
    }
    if (reply) this.session.noteReply();
    this.cause = reply ? undefined : (request.cause ?? this.cause);
    return reply;
  }

  protected throwIfCancelled(): void {
    if (this.#cancellation) throw this.#cancellation.reason;
  }

  protected busy(quiet?: unknown): LockError {
    return busyError(this.settings.key, this.settings.wait, quiet);
  }

  protected failure(reason: string): unknown {
    const what = `acquiring ${JSON.stringify(this.settings.key)}`;
    return this.cause ?? this.session.timeoutError(what, reason);
  }

  protected tooSlow(): unknown {
    return this.failure(withTtl(TOO_SLOW, this.ttl));
  }

  #endRequest(): void {
    if (this.#request?.attempts) this.wasSent = true;
    this.#request?.cancel();
    this.#request = undefined;
  }
}

/** `quiet` is the server's refusal, if it is in a quiet time. */
export function busyError(key: string, wait: number, quiet?: unknown): LockError {
  const text = `the lock ${JSON.stringify(key)} was not granted within ${wait} ms`;
  if (!quiet) return new LockError("busy", text);
  const pause = `the server has paused new locks (${messageOf(quiet)})`;
  return new LockError("busy", `${text}: ${pause}`, { cause: quiet });
}
