import { LockError, messageOf, TimeoutError, warn, withTtl } from "../protocol/errors.js";
import { codeOf, type Holder, MAX_BACKOFF, MIN_BACKOFF, type Reply } from "../protocol/protocol.js";
import { Request } from "../transport/request.js";
import type { Session } from "../transport/session.js";
import { acquisitions, Hold, type HoldEvent, holds, reportGrant } from "./events.js";
import { GONE, type Loss, lossOf, RESTARTED, release, sendRelease } from "./release.js";
import type { Term } from "./term.js";

const AT_LIMIT = "its maximum hold set by holdAtMost is over";

/** A granted lock and its renewals. It is held at first, and ends as released, exported or lost. */
export class Lease {
  /** The callbacks to run when the lock is lost. They never run once the last release has begun. */
  listeners: Set<() => void> | undefined;
  /**
   * The error that says why the lock was lost. It is also set if the release discovers the loss.
   */
  loss: LockError | undefined;
  #state: "held" | "lost" | "released" | "exported" = "held";
  /** The number of unreleased holds: one for the acquisition, and one for each re-entry. */
  #holds = 1;
  #due = 0;
  /**
   * The renewal in flight. Only one is sent at a time, because each renewal replaces the lease on
   * the server, so their order matters.
   */
  #renewal: Request | undefined;
  /** The number of running `extend` and `detach` calls. Scheduled renewals pause meanwhile. */
  #renewingCallers = 0;
  #extensions = 0;
  #failures = 0;
  #cause: unknown;
  /** Reports the end of the hold. Undefined after that, or if nobody listened at the grant. */
  #hold: Hold | undefined;

  constructor(
    readonly session: Session,
    readonly holder: Holder,
    readonly token: number,
    readonly term: Term,
  ) {}

  get isLost(): boolean {
    return this.#state === "lost";
  }

  /**
   * Returns whether the lock is held. If the lease has expired, it marks the lock as lost first.
   */
  check(now?: number): boolean {
    if (this.#state !== "held") return false;
    if ((now ?? this.session.clock.now()) >= this.term.end) this.#expire();
    return this.#state === "held";
  }

  throwIfNotHeld(): void {
    if (!this.check()) throw this.notHeldError();
  }

  notHeldError(): LockError {
    return this.loss ?? new LockError("lost", `${this.#name} is no longer held`);
  }

  /** Starts the renewals, and then reports the grant. `askedAt` is when the acquisition began. */
  start(askedAt: number): void {
    const { holder, session, token } = this;
    if (holds.hasSubscribers) this.#hold = new Hold(holder.name, token, session.clock.now());
    this.schedule();
    if (acquisitions.hasSubscribers) reportGrant(holder.name, session.clock.now() - askedAt, token);
  }

  /** Schedules `onDue` for the next renewal, or for the end of the lease if that comes first. */
  schedule(): void {
    if (this.#state !== "held") return;
    const { term, session } = this;
    session.scheduler.remove(this, this.#due);
    this.#due = Math.min(this.#wantsRenewal ? term.renewAt : Infinity, Math.floor(term.end));
    session.scheduler.add(this, this.#due);
  }

  onDue(): void {
    if (!this.check()) return;
    // Expire up to 1 ms early. Timers count whole milliseconds, and the holder must not be told
    // late.
    if (this.session.clock.now() >= this.term.end - 1) this.#expire();
    else if (this.#wantsRenewal) void this.#renew(undefined);
    else this.schedule();
  }

  reenter(): void {
    this.throwIfNotHeld();
    this.#holds++;
  }

  extend(ttl: number): Promise<void> {
    return this.#inTurn(() => this.#renewAsCaller(ttl));
  }

  /** Stops renewing without a release, so that another process can resume the lock. */
  async detach(): Promise<void> {
    if (this.term.maxHoldDeadline < Infinity) {
      throw new TypeError(`${this.#name} cannot be exported: a handle would not keep holdAtMost`);
    }
    await this.#inTurn(async () => {
      if (this.#holds > 1)
        throw new Error(`${this.#name} cannot be exported while it is re-entered`);
      if (this.term.isClaimed) this.#stop("exported");
      else await this.#renewAsCaller(undefined);
      return this.#state === "exported";
    });
    this.#report("exported");
  }

  /**
   * Releases one hold, and frees the lock if it was the last. Resolves to whether the lock was held
   * to the end. Rejects if the server refuses the release, or does not answer within `timeout`.
   */
  async release(timeout = Infinity): Promise<boolean> {
    if (this.#state === "exported") return true;
    const { session, holder, token, term } = this;
    const askedAt = session.clock.now();
    const wasHeld = this.check(askedAt);
    if (--this.#holds > 0) return wasHeld;
    if (!wasHeld) {
      // The server's lease may outlast the local one, so release it, but do not wait for the reply.
      release(session, holder, token, term, 0).catch(() => {});
      return false;
    }
    this.#stop("released");
    const until = Math.min(term.end, askedAt + timeout);
    let loss: Loss | undefined;
    try {
      if (term.holdLeft(askedAt) > 0) {
        if (this.#renewal && !holder.isQuorum) {
          await session.clock.before(until, this.#renewal.reply);
        }
        loss = await release(session, holder, token, term, until);
      } else {
        const request = sendRelease(session, holder, token, term, until, askedAt);
        loss = lossOf(holder, request, await request.reply);
      }
      if (loss && loss.reason !== GONE && until < term.end) {
        throw loss.cause ?? new TimeoutError(`timeout releasing ${this.#name}`);
      }
    } catch (error) {
      this.#report("abandoned", messageOf(error));
      throw error;
    }
    if (!loss) {
      this.#report("released");
      return true;
    }
    const now = session.clock.now();
    const hasExpired = loss.reason !== GONE || now >= term.end;
    const reason = hasExpired && term.endsAtLimit(now) ? AT_LIMIT : loss.reason;
    this.#report("lost", this.#noteLoss(reason, loss.cause));
    return false;
  }

  /**
   * Releases a lease that the application never got. Unlike `release`, it waits for the server's
   * reply even if the lock is already lost.
   */
  giveUp(): Promise<unknown> {
    // A timer or another request's abort may have led here, so restore the acquiring call's context.
    if (this.check()) return this.#hold?.runInAsyncScope(() => this.release()) ?? this.release();
    const { session, holder, token, term } = this;
    return release(session, holder, token, term, session.clock.now() + term.ttl);
  }

  lose(reason = GONE, cause?: unknown): void {
    if (this.#state !== "held") return;
    this.#stop("lost");
    const text = this.#noteLoss(reason, cause);
    this.#hold?.endLater(this.session.clock.now(), "lost", text);
    this.#hold = undefined;
    for (const listener of this.listeners ?? []) listener();
  }

  get #name(): string {
    return `lock ${JSON.stringify(this.holder.key)}`;
  }

  get #wantsRenewal(): boolean {
    return this.term.needsRenewal && !this.#renewal && this.#renewingCallers === 0;
  }

  /**
   * Repeats `step` until it resolves to true. Before each run, waits until no renewal is in flight.
   */
  async #inTurn(step: () => Promise<boolean>): Promise<void> {
    this.#renewingCallers++;
    try {
      for (;;) {
        this.throwIfNotHeld();
        if (this.#renewal) await this.session.clock.before(this.term.end, this.#renewal.reply);
        else if (await step()) return;
      }
    } finally {
      this.#renewingCallers--;
      this.schedule();
    }
  }

  /**
   * Sends one renewal on behalf of a caller, and resolves to whether it succeeded. After a
   * transient error it first waits until the next attempt is due.
   */
  async #renewAsCaller(newTtl: number | undefined): Promise<boolean> {
    const pending = this.#renew(newTtl);
    const reply = await this.session.clock.before(this.term.end, pending);
    this.throwIfNotHeld();
    if (!reply?.error) return reply !== undefined;
    if (!this.session.mayRetry(reply.error)) throw reply.error;
    await this.session.clock.sleepUntil(Math.min(this.term.renewAt, this.term.end));
    return false;
  }

  async #renew(newTtl: number | undefined): Promise<Reply | undefined> {
    const { holder, term } = this;
    const now = this.session.clock.now();
    const asked = newTtl
      ? term.withinLimit(Math.max(newTtl, term.holdLeft(now)), now)
      : term.renewalLength(now);
    term.shorten(now, asked);
    const renewal = new Request(holder.renew(this.token, asked), "renewal", term.end, "single");
    renewal.lease = Math.min(asked, term.ttl);
    if (newTtl) this.#extensions++;
    else renewal.onStrayReply = this.#onLateRenewal.bind(this, asked, this.#extensions);
    this.#renewal = renewal;
    this.schedule();
    const reply = await this.session.send(renewal);
    this.#renewal = undefined;
    if (this.check() && reply) this.#onRenewal(reply, asked, newTtl !== undefined);
    this.schedule();
    return reply;
  }

  #onRenewal(reply: Reply, asked: number, isExtension: boolean): void {
    const { session, holder, term } = this;
    const granted = holder.renewedFor(reply, asked);
    if (reply.error) {
      if (!(reply.error instanceof TimeoutError)) this.#cause = reply.error;
      if (!codeOf(reply.error) && !holder.isQuorum) term.noteUnanswered(asked);
      const now = session.clock.now();
      const mayLower = term.followsLimit && !isExtension;
      const lowerTtl = mayLower && session.lowerTtl(reply.error, asked, term.holdLeft(now));
      if (lowerTtl) term.ttl = lowerTtl;
      const longest = Math.min(Math.max(term.ttl / 10, MIN_BACKOFF), MAX_BACKOFF);
      term.retryAt(lowerTtl ? now : now + session.retryPause(++this.#failures, longest));
      return;
    }
    this.#failures = 0;
    this.#cause = undefined;
    if (granted === 0) {
      this.lose();
      return;
    }
    if (isExtension) {
      term.ttl = asked;
      term.followsLimit = false;
      term.start(reply.sent, granted, asked);
    } else {
      term.confirm(reply.sent, granted, asked);
    }
  }

  /**
   * Handles a renewal's reply that arrived after its timeout. If the link is slower than that
   * timeout, only such late replies keep the lock alive.
   */
  #onLateRenewal(asked: number, extensions: number, reply: Reply): void {
    const granted = Math.min(this.holder.renewedFor(reply, asked), this.term.cap);
    if (extensions !== this.#extensions || reply.sent + granted <= this.term.end) return;
    if (this.check()) this.term.confirm(reply.sent, granted, asked);
    this.schedule();
  }

  #stop(state: "lost" | "released" | "exported"): void {
    this.#state = state;
    this.session.scheduler.remove(this, this.#due);
    if (this.#renewal?.attempts === 0) this.#renewal.cancel();
  }

  #expire(): void {
    if (this.term.endsAtLimit(this.session.clock.now())) this.lose(AT_LIMIT);
    else if (this.term.needsRenewal) this.lose("no renewal succeeded in time", this.#cause);
    else this.lose("its fixed lease ended");
  }

  /** Stores and logs the loss. Returns the part of the message that says why the lock was lost. */
  #noteLoss(reason: string, cause?: unknown): string {
    const text = cause ? `${reason}: ${messageOf(cause)}` : reason;
    const why = [GONE, RESTARTED, AT_LIMIT].includes(reason) ? text : withTtl(text, this.term.ttl);
    this.loss = new LockError("lost", `${this.#name} was lost: ${why}`, { cause });
    warn(this.loss.message);
    return why;
  }

  /** Reports the end of the hold to the listeners, on the caller that released or exported it. */
  #report(outcome: HoldEvent["outcome"], cause?: string): void {
    this.#hold?.end(this.session.clock.now(), outcome, cause);
    this.#hold = undefined;
  }
}
