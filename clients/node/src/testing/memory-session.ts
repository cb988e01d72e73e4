import type { Lease } from "../lease/lease.js";
import { Scheduler } from "../transport/scheduler.js";
import { ServerSession } from "../transport/server-session.js";
import type { Waiter } from "../transport/session.js";

/**
 * A scheduler that marks revoked leases as lost at once. With a real server, a lease would find out
 * only at its next renewal.
 */
class RevokingScheduler extends Scheduler {
  readonly #revoked = new Set<number>();

  revoke(tokens: readonly number[]): void {
    for (const token of tokens) this.#revoked.add(token);
    for (const lease of this.all()) this.#tell(lease as Lease);
  }

  /**
   * Also checks each added lease, since its grant may have been revoked before the caller got it.
   */
  override add(lease: Lease, due: number): void {
    super.add(lease, due);
    this.#tell(lease);
  }

  #tell(lease: Lease): void {
    if (this.#revoked.has(lease.token)) lease.lose();
  }
}

/** The session of a MemoryServer. It has no connections to sweep, so no timer outlives a test. */
export class MemorySession extends ServerSession {
  override readonly scheduler = new RevokingScheduler(this.clock);

  override removeWaiter(waiter: Waiter): void {
    super.removeWaiter(waiter);
    if (!this.hasWaiters) this.subscriber.stop();
  }

  protected override startSweeping(): void {}
}
