import { type Acquisition, busyError } from "../acquire/acquisition.js";
import type { Settings } from "../acquire/settings.js";
import { reportFailure } from "../lease/events.js";
import type { Lease } from "../lease/lease.js";
import { isBusy } from "../protocol/errors.js";
import { CANCELLATION_GRACE, GRACE } from "../protocol/protocol.js";
import type { QuorumSession } from "../transport/quorum-session.js";
import type { ServerSession } from "../transport/server-session.js";
import type { Session } from "../transport/session.js";
import { acquisitionOf } from "./acquire.js";

/**
 * One attempt to acquire several keys, one after the other. It ends with a running lease for every
 * key, or releases the keys that it got.
 */
export class MultiAcquisition {
  #leases: Lease[] = [];
  #current: Acquisition<Session> | undefined;
  #cancellation: { readonly reason: unknown; readonly until: number } | undefined;
  #released: Promise<unknown> = Promise.resolve();
  /**
   * Set when an earlier key is lost. Resolves once the server has answered this attempt's releases
   * and its withdrawal from the queue, or once the caller cancels.
   */
  #mayStartOver: Promise<void> | undefined;
  #stopWaiting: (() => void) | undefined;

  constructor(
    private readonly session: ServerSession | QuorumSession,
    private readonly settings: Settings,
    private readonly deadline: number,
    private readonly signal: AbortSignal | undefined,
  ) {}

  /**
   * Acquires all keys in order. Rejects with the code `lost` if a key is lost before the last
   * grant.
   */
  async run(keys: readonly string[]): Promise<Lease[]> {
    // If the session is closed, let the first key's acquisition fail, so that listeners hear of it.
    if (!this.session.isClosed) this.session.addWaiter(this);
    try {
      for (const key of keys) await this.#acquire(key);
      for (const lease of [...this.#leases]) lease.check();
      this.#throwIfCancelled();
      for (const lease of this.#leases) lease.listeners?.clear();
      return this.#leases.splice(0);
    } catch (error) {
      // After a loss the caller starts over, so wait for the releases first. An owner that asked
      // for a key that it still holds would wait for itself.
      if (this.#mayStartOver) await this.session.clock.before(this.deadline, this.#mayStartOver);
      await this.session.clock.before(this.#cleanUpUntil(), this.#release());
      throw error;
    } finally {
      this.session.removeWaiter(this);
    }
  }

  /** Cancels the wait. Resolves once the call has left the queue and released its earlier keys. */
  cancel(reason: unknown): Promise<void> {
    this.#stopWaiting?.();
    return this.#giveUp(reason);
  }

  #onLoss(loss: unknown): void {
    if (this.#cancellation) return;
    this.#mayStartOver = new Promise((resolve) => {
      this.#stopWaiting = resolve;
      this.#giveUp(loss).then(resolve, resolve);
    });
  }

  async #giveUp(reason: unknown): Promise<void> {
    this.#cancellation ??= { reason, until: this.session.clock.now() + CANCELLATION_GRACE };
    await Promise.all([this.#current?.cancel(reason), this.#release()]);
  }

  async #acquire(key: string): Promise<void> {
    this.#throwIfCancelled();
    const { session, settings } = this;
    const wait = Math.max(Math.ceil(this.deadline - session.clock.now()), 0);
    this.#current = acquisitionOf(session, { ...settings, key, wait });
    const { startedAt } = this.#current;
    try {
      const lease = await this.#current.run();
      lease.listeners = new Set([() => this.#onLoss(lease.loss)]);
      lease.start(startedAt);
      this.#leases.push(lease);
    } catch (cause) {
      const error = isBusy(cause) ? busyError(key, settings.wait, cause.cause) : cause;
      reportFailure(key, session.clock.now() - startedAt, error, this.signal);
      throw error;
    }
  }

  #throwIfCancelled(): void {
    if (this.#cancellation) throw this.#cancellation.reason;
  }

  #release(): Promise<unknown> {
    const leases = this.#leases.splice(0);
    for (const lease of leases) lease.listeners?.clear();
    // Ignore failed releases, since those leases expire anyway. The caller should get the error
    // that ended its wait.
    const releases = leases.map((lease) => lease.giveUp());
    this.#released = Promise.allSettled([this.#released, ...releases]);
    return this.#released;
  }

  /**
   * Returns the time until which a failed call waits for its releases, which then go on in the
   * background. The wait is short if a silent server has already used up the failover timeout.
   */
  #cleanUpUntil(): number {
    if (this.#cancellation) return this.#cancellation.until;
    const now = this.session.clock.now();
    const end = this.deadline + (this.settings.failoverTimeout ?? GRACE);
    return Math.min(now + GRACE, Math.max(end, now + CANCELLATION_GRACE));
  }
}
