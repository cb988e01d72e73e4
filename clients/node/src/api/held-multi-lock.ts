import type { Lease } from "../lease/lease.js";
import type { MultiLock } from "./lock.js";
import { readingClock } from "./signals.js";

/** The `MultiLock` that the application gets. It has one lease for each key. */
export class HeldMultiLock implements MultiLock {
  readonly tokens: ReadonlyMap<string, number>;
  declare readonly signal: AbortSignal;
  readonly #leases: readonly Lease[];
  readonly #releaseTimeout: number | undefined;
  #released: Promise<boolean> | undefined;

  constructor(leases: readonly Lease[], releaseTimeout: number | undefined) {
    this.#leases = leases;
    this.#releaseTimeout = releaseTimeout;
    this.tokens = new Map(leases.map(({ holder, token }) => [holder.name, token]));
    const controller = new AbortController();
    let signal: AbortSignal | undefined;
    // Make the signal on first use. A getter of the class would be missing from `{ ...lock }`.
    Object.defineProperty(this, "signal", {
      enumerable: true,
      configurable: true,
      get: () => (signal ??= readingClock(controller.signal, () => this.#check())),
    });
    for (const lease of leases) {
      const onLoss = () => controller.abort(lease.loss);
      lease.listeners = new Set([onLoss]);
      if (lease.isLost) onLoss();
    }
  }

  get held(): boolean {
    return !this.#released && this.#check();
  }

  release(): Promise<boolean> {
    // Check for an expired lease before anything else. That may abort the lock's signal, and an
    // abort listener may call `release()` itself.
    this.#check();
    this.#released ??= this.#releaseAll();
    return this.#released;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!(await this.release())) throw this.#leases.find(({ loss }) => loss)?.loss;
  }

  #check(): boolean {
    return this.#leases.every((lease) => lease.check());
  }

  async #releaseAll(): Promise<boolean> {
    for (const lease of this.#leases) lease.listeners?.clear();
    const releases = this.#leases.map((lease) => lease.release(this.#releaseTimeout));
    await Promise.allSettled(releases);
    // If one key was lost and another key's release failed, report the loss. It matters more,
    // because it means that the work was not protected.
    if (this.#leases.some(({ loss }) => loss)) return false;
    await Promise.all(releases);
    return true;
  }
}
