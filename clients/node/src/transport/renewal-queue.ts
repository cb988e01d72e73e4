import { warn } from "../protocol/errors.js";
import type { Clock } from "./clock.js";
import { Queue, type Request } from "./request.js";

/**
 * Holds the renewals that cannot be sent yet because too many requests are in flight, and warns
 * when they wait for so long that locks may be lost.
 *
 * Renewals also wait during an outage, which holding fewer locks would not cure. So the warning
 * needs a wait of a sixth of the ttl, of which a twelfth lies outside the server's longest silence.
 */
export class RenewalQueue {
  readonly #queue = new Queue<{ readonly request: Request; readonly since: number }>();
  #length = 0;
  // The fields below describe the current backlog, and are reset when the next backlog begins.
  #shortestTtl = Infinity;
  #lastReply = 0;
  /** The longest time without a successful reply. */
  #silence = { from: 0, to: 0 };
  #hasWarned = false;

  /** `bound` names the limit for which renewals wait, and is part of the warning. */
  constructor(
    private readonly clock: Clock,
    private readonly bound: string,
  ) {}

  push(request: Request): void {
    const now = this.clock.now();
    if (this.#length++ === 0) {
      this.#shortestTtl = Infinity;
      this.#lastReply = now;
      this.#silence = { from: now, to: now };
      this.#hasWarned = false;
    }
    this.#shortestTtl = Math.min(this.#shortestTtl, request.lease ?? Infinity);
    this.#queue.push({ request, since: now });
  }

  shift(): Request | undefined {
    const next = this.#queue.shift();
    if (!next) return undefined;
    this.#length--;
    if (!this.#hasWarned) this.#checkWait(next.since);
    return next.request;
  }

  /** Records that the server has answered a request without an error. */
  noteReply(): void {
    if (this.#length === 0) return;
    const now = this.clock.now();
    const { from, to } = this.#silence;
    if (now - this.#lastReply > to - from) this.#silence = { from: this.#lastReply, to: now };
    this.#lastReply = now;
  }

  #checkWait(since: number): void {
    const now = this.clock.now();
    // Forget a silence that no waiting renewal has seen, so that it does not hide a later one.
    if (this.#silence.to < since) this.#silence = { from: since, to: since };
    const { from, to } = this.#silence;
    const waited = now - since;
    const silent = Math.max(to - Math.max(from, since), now - this.#lastReply);
    if (waited <= this.#shortestTtl / 6 || waited - silent <= this.#shortestTtl / 12) return;
    this.#hasWarned = true;
    warn(
      `renewals are falling behind, locks may be lost: one waited ${Math.round(waited)} ms for ` +
        `${this.bound}. Hold fewer locks, or raise their ttl`,
    );
  }
}
