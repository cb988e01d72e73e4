import { LockError, messageOf, warn } from "./errors.js";
import type { Link } from "./link.js";
import { CLAIM_DELAY, type Claim, confirms, MAX_BACKOFF, MIN_BACKOFF } from "./protocol.js";
import { Request } from "./transport.js";
import { before } from "./waiting.js";

/** A granted lock: held, then released or lost. */
export class Lease {
  /** Never called once the release has begun. */
  onLoss: (() => void) | undefined;
  /** Why the lock was lost, also if only the release found out. */
  loss: LockError | undefined;
  #state: "held" | "lost" | "released" = "held";
  #due = 0;
  #renewal: Request | undefined;

  constructor(
    private readonly link: Link,
    private readonly claim: Claim,
    readonly token: number,
    private end: number,
    private isClaimed = true,
  ) {}

  get isLost(): boolean {
    return this.#state === "lost";
  }

  /** Whether the lock is held. Reports the loss if the clock says that the lease is over. */
  check(): boolean {
    if (this.#state === "held" && performance.now() >= this.end) this.#expire();
    return this.#state === "held";
  }

  /** Renews the lease until it is released or lost. */
  keepAlive(): void {
    if (!this.isClaimed) {
      const now = performance.now();
      this.#wakeAt(now + Math.min(CLAIM_DELAY, (this.end - now) / 3));
      return;
    }
    const { ttl } = this.claim;
    // Rounding down lets the leases of about the same age share a pipeline.
    const step = ttl / 30;
    this.#wakeAt(Math.floor((this.end - (ttl * 2) / 3) / step) * step);
  }

  onDue(): void {
    if (!this.check()) return;
    if (this.#renewal) this.#expire();
    else void this.#renew();
  }

  /** Resolves to whether the lock was held to the end. */
  async release(): Promise<boolean> {
    const { claim, link } = this;
    const wasHeld = this.check();
    const request = new Request(
      claim.release(this.token),
      "release",
      performance.now() + claim.ttl,
    );
    // The server may still have a lease that is over here, but nobody waits for that reply.
    const pending = link.transport.send(request);
    if (!wasHeld) return false;
    this.#stop("released");
    const reply = await before(this.end, pending);
    if (reply?.error) throw reply.error;
    if (!reply) this.#noteLoss("the lease expired during the release", request.cause);
    else if (!confirms(reply)) this.#noteLoss("the server no longer has it");
    return this.loss === undefined;
  }

  async #renew(): Promise<void> {
    const { claim } = this;
    this.#wakeAt(Math.floor(this.end));
    this.#renewal = new Request(claim.renew(this.token), "renewal", this.end);
    this.#renewal.maxBackoff = Math.min(Math.max(claim.ttl / 10, MIN_BACKOFF), MAX_BACKOFF);
    const reply = await this.link.transport.send(this.#renewal);
    if (!this.check() || !reply) return;
    this.#renewal = undefined;
    if (confirms(reply)) {
      this.end = reply.sent + claim.ttl;
      this.isClaimed = true;
      this.keepAlive();
    } else {
      this.#lose("the server no longer has it");
    }
  }

  #wakeAt(due: number): void {
    this.link.scheduler.remove(this, this.#due);
    this.#due = due;
    this.link.scheduler.add(this, due);
  }

  #stop(state: "lost" | "released"): void {
    this.#state = state;
    this.link.scheduler.remove(this, this.#due);
    this.#renewal?.cancel();
  }

  #expire(): void {
    this.#lose("no renewal succeeded in time", this.#renewal?.cause);
  }

  #lose(reason: string, cause?: unknown): void {
    this.#stop("lost");
    this.#noteLoss(reason, cause);
    this.onLoss?.();
  }

  #noteLoss(reason: string, cause?: unknown): void {
    const detail = cause ? `${reason}: ${messageOf(cause)}` : reason;
    const message = `lock ${JSON.stringify(this.claim.key)} was lost: ${detail}`;
    this.loss = new LockError("lost", message, { cause });
    warn(message);
  }
}
