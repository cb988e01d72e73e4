import { CLAIM_DELAY, MIN_BACKOFF } from "../protocol/protocol.js";

/**
 * The arithmetic of a lease: when it ends, and when and for how long to renew it.
 * docs/contributing/design/client-locks.md gives the reasons.
 * Instants are those of the session's clock.
 */
export class Term {
  /** Until when the server certainly keeps the lock. */
  end = 0;
  renewAt = 0;
  isClaimed = true;
  /** The shortest renewal that got no reply: it may still arrive, and replace a longer one. */
  cap = Infinity;
  /** When a fixed lease is meant to end. */
  #target = Infinity;
  /** When a maximum hold is over. No lease reaches beyond that, and it never moves. */
  maxHoldDeadline = Infinity;
  /** Whether the whole rest of the maximum hold was granted. A quorum confirms less than that. */
  #isLast = false;

  constructor(
    public ttl: number,
    readonly isFixed: boolean,
    private readonly holdUntil: number,
    /** Whether `ttl` is a default that gives way to the server's limit. */
    public followsLimit = false,
  ) {}

  get needsRenewal(): boolean {
    return (!this.#isLast && this.end < this.#target) || !this.isClaimed;
  }

  /** Whether the maximum hold is to blame if the lease is found to be over now. */
  endsAtLimit(now: number): boolean {
    return this.#isLast || now >= this.maxHoldDeadline;
  }

  get endsWithinMinimumHold(): boolean {
    return this.end <= this.holdUntil;
  }

  /** Notes the reply to an acquisition or an extension. */
  start(sent: number, granted: number, asked = granted): void {
    if (this.isFixed) this.#target = sent + granted;
    this.confirm(sent, granted, asked);
  }

  /** Notes a grant that came in a notification. */
  startUnclaimed(now: number, left: number): void {
    if (this.isFixed) this.#target = now + this.ttl;
    this.end = now + left;
    this.isClaimed = false;
    this.renewAt = now + Math.min(CLAIM_DELAY, left / 3);
  }

  /** Notes the reply to a renewal. */
  confirm(sent: number, granted: number, asked: number): void {
    const span = Math.min(granted, this.cap);
    this.end = Math.min(sent + span, this.#target, this.maxHoldDeadline);
    this.#isLast = sent + Math.min(asked, this.cap) >= this.maxHoldDeadline;
    this.isClaimed = true;
    this.renewAt = roundDown(sent + span / 3, Math.min(this.ttl, this.cap) / 30);
  }

  /** Notes that a renewal is about to be sent. */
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

  /** What is left of the minimum hold. */
  holdLeft(now: number): number {
    return Math.min(Math.max(Math.ceil(this.holdUntil - now), 0), this.ttl);
  }
}

function timeUntil(instant: number, now: number): number {
  return Math.max(Math.ceil(instant - now), 1);
}

/** Lets leases of about the same age share a timer and a pipeline. */
function roundDown(instant: number, step: number): number {
  return Math.floor(instant / step) * step;
}
