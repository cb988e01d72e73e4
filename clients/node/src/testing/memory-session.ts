import type { Lease } from "../lease/lease.js";
import { Scheduler } from "../transport/scheduler.js";
import { ServerSession } from "../transport/server-session.js";
import type { Waiter } from "../transport/session.js";

/** Tells leases of a loss at once. With a real server they find out at their next renewal. */
class RevokingScheduler extends Scheduler {
  readonly #revoked = new Set<number>();

  revoke(tokens: readonly number[]): void {
    for (const token of tokens) this.#revoked.add(token);
    for (const lease of this.all()) this.#tell(lease as Lease);
  }

  /** A grant may have been on its way to the caller when it was revoked. */
  override add(lease: Lease, due: number): void {
    super.add(lease, due);
    this.#tell(lease);
  }

  #tell(lease: Lease): void {
    if (this.#revoked.has(lease.token)) lease.lose();
  }
}

/** Has no connections to keep or to close, so it leaves no timer to a test that has ended. */
export class MemorySession extends ServerSession {
  override readonly scheduler = new RevokingScheduler(this.clock);

  override removeWaiter(waiter: Waiter): void {
    super.removeWaiter(waiter);
    if (!this.hasWaiters) this.subscriber.stop();
  }

  protected override startSweeping(): void {}
}
