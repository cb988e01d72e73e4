import { CLAIM_DELAY, MIN_BACKOFF } from "../protocol/protocol.js";

/**
 * Calculates when a lease ends, and when and for how long to renew it. All instants are times on
 * the session's clock. docs/contributing/design/client-locks.md explains the rules.
 */
export class Term {
  /** The time until which the server is certain to keep the lock. */
  end = 0;
  renewAt = 0;
  isClaimed = true;
  /**
   * The shortest ttl among the renewals that got no reply. Such a renewal may still reach the
   * server and replace a longer lease, so no later renewal is trusted for longer than this.
   */
  cap = Infinity;
  /** The time at which a fixed lease should end. Infinity for a renewed lock. */
  #target = Infinity;
  /**
   * The time at which `holdAtMost` is over. No lease reaches beyond it, and extensions do not move
   * it.
   */
  maxHoldDeadline = Infinity;
  /**
   * Whether the current lease was requested up to `maxHoldDeadline`, and so needs no renewal. `end`
   * cannot show that, because a quorum confirms a little less than was requested.
   */
  #isLast = false;

  constructor(
    public ttl: number,
    readonly isFixed: boolean,
    private readonly holdUntil: number,
    /** Whether `ttl` is the default, which may be lowered to the server's limit. */
    public followsLimit = false,
  ) {}

  get needsRenewal(): boolean {
    return (!this.#isLast && this.end < this.#target) || !this.isClaimed;
  }

  /** Whether an expiry that is found at `now` was caused by `holdAtMost`. */
  endsAtLimit(now: number): boolean {
    return this.#isLast || now >= this.maxHoldDeadline;
  }

  get endsWithinMinimumHold(): boolean {
    return this.end <= this.holdUntil;
  }

  /** Starts the lease after an acquisition or an extension. A fixed lease gets a new target. */
  start(sent: number, granted: number, asked = granted): void {
    if (this.isFixed) this.#target = sent + granted;
    this.confirm(sent, granted, asked);
  }

  /**
   * Starts the lease for a grant that came in a notification, and plans an early renewal to confirm
   * it.
   */
  startUnclaimed(now: number, left: number): void {
    if (this.isFixed) this.#target = now + this.ttl;
    this.end = now + left;
    this.isClaimed = false;
    this.renewAt = now + Math.min(CLAIM_DELAY, left / 3);
  }

  /**
   * Records that the server granted `granted` milliseconds to a request that was sent at `sent`.
   */
  confirm(sent: number, granted: number, asked: number): void {
    const span = Math.min(granted, this.cap);
    this.end = Math.min(sent + span, this.#target, this.maxHoldDeadline);
    this.#isLast = sent + Math.min(asked, this.cap) >= this.maxHoldDeadline;
    this.isClaimed = true;
    this.renewAt = roundDown(sent + span / 3, Math.min(this.ttl, this.cap) / 30);
  }

  /**
   * Moves `end` earlier before a shorter renewal is sent, since the server may apply it at any
   * time.
   */
  shorten(now: number, asked: number): void {
    if (now + asked >= this.end) return;
    this.end = now + asked;
    this.#isLast = false;
  }

  noteUnanswered(asked: number): void {
    this.cap = Math.min(this.cap, asked);
  }

  retryAt(instant: number): void {
    this.renewAt = roundDown(instant, MIN_BACKOFF / 5);
  }

  renewalLength(now: number): number {
    return this.withinLimit(Math.min(timeUntil(this.#target, now), this.ttl), now);
  }

  withinLimit(length: number, now: number): number {
    return Math.min(length, timeUntil(this.maxHoldDeadline, now));
  }

  /** Returns the milliseconds that are left of the minimum hold. */
  holdLeft(now: number): number {
    return Math.min(Math.max(Math.ceil(this.holdUntil - now), 0), this.ttl);
  }
}

function timeUntil(instant: number, now: number): number {
  return Math.max(Math.ceil(instant - now), 1);
}

/** Rounds a due time down, so that leases of about the same age share a timer and a pipeline. */
function roundDown(instant: number, step: number): number {
  return Math.floor(instant / step) * step;
}
