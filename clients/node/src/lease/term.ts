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
  /** When a maximum hold is over. No lease reaches beyond that. */
  limit = Infinity;

  constructor(
    public ttl: number,
    readonly isFixed: boolean,
    private readonly holdUntil: number,
    /** Whether `ttl` is a default that gives way to the server's limit. */
    public followsLimit = false,
  ) {}

  get needsRenewal(): boolean {
    return this.end < Math.min(this.#target, this.limit) || !this.isClaimed;
  }

  /** Notes the reply to an acquisition or an extension. */
  start(sent: number, granted: number): void {
    if (this.isFixed) this.#target = sent + granted;
    this.confirm(sent, granted);
  }

  /** Notes a grant that came in a notification. */
  startUnclaimed(now: number, left: number): void {
    if (this.isFixed) this.#target = now + this.ttl;
    this.end = now + left;
    this.isClaimed = false;
    this.renewAt = now + Math.min(CLAIM_DELAY, left / 3);
  }

  /** Notes the reply to a renewal. */
  confirm(sent: number, granted: number): void {
    const span = Math.min(granted, this.cap);
    this.end = Math.min(sent + span, this.#target, this.limit);
    this.isClaimed = true;
    this.renewAt = roundDown(sent + span / 3, Math.min(this.ttl, this.cap) / 30);
  }

  /** Notes that a renewal is about to be sent. */
  shorten(now: number, asked: number): void {
    this.end = Math.min(this.end, now + asked);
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
    return Math.min(length, timeUntil(this.limit, now));
  }

  /** A quorum confirms less than it is asked for, so that no lease would ever reach the limit. */
  noteValidity(sent: number, asked: number, granted: number): void {
    if (sent + asked >= this.limit) this.limit = Math.min(this.limit, sent + granted);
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
