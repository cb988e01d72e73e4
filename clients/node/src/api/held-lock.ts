import { guard } from "../lease/guard.js";
import { exportLease } from "../lease/handle.js";
import type { Lease } from "../lease/lease.js";
import type { Lock } from "./lock.js";
import { checkMillis } from "./options.js";
import { readingClock } from "./signals.js";

/** The `Lock` that the application gets. Each re-entry has its own `HeldLock` on the same lease. */
export class HeldLock implements Lock {
  readonly token: number;
  readonly #lease: Lease;
  readonly #releaseTimeout: number | undefined;
  #signal: AbortSignal | undefined;
  #onLoss: (() => void) | undefined;
  #released: Promise<boolean> | undefined;

  constructor(lease: Lease, releaseTimeout?: number) {
    this.#releaseTimeout = releaseTimeout;
    this.#lease = lease;
    this.token = lease.token;
  }

  get held(): boolean {
    return !this.#released && this.#lease.check();
  }

  get signal(): AbortSignal {
    this.#lease.check();
    this.#signal ??= this.#newSignal();
    return this.#signal;
  }

  async extend(ttl: number): Promise<void> {
    checkMillis("ttl", ttl, 1);
    await this.#unreleased().extend(ttl);
  }

  reenter(): Lock {
    this.#unreleased().reenter();
    return new HeldLock(this.#lease, this.#releaseTimeout);
  }

  async guard(
    command: string,
    keys: readonly string[],
    args: readonly (string | number | Buffer)[] = [],
  ): Promise<unknown> {
    return guard(this.#unreleased(), command, keys, args);
  }

  async export(): Promise<string> {
    return exportLease(this.#unreleased());
  }

  release(): Promise<boolean> {
    // Check for an expired lease before anything else. That may abort the lock's signal, and an
    // abort listener may call `release()` itself.
    if (this.#lease.listeners) this.#lease.check();
    if (this.#onLoss) this.#lease.listeners?.delete(this.#onLoss);
    this.#released ??= this.#lease.release(this.#releaseTimeout);
    return this.#released;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!(await this.release())) throw this.#lease.loss;
  }

  #unreleased(): Lease {
    if (this.#released) throw this.#lease.notHeldError();
    return this.#lease;
  }

  #newSignal(): AbortSignal {
    const lease = this.#lease;
    const controller = new AbortController();
    this.#onLoss = () => controller.abort(lease.loss);
    lease.listeners ??= new Set();
    if (lease.isLost) this.#onLoss();
    else if (!this.#released) lease.listeners.add(this.#onLoss);
    return readingClock(controller.signal, () => lease.check());
  }
}
