import type { Lease } from "./lease.js";
import type { Lock } from "./lock.js";

/** The application's view of a lease. */
export class HeldLock implements Lock {
  readonly token: number;
  readonly #lease: Lease;
  #signal: AbortSignal | undefined;
  #released: Promise<boolean> | undefined;

  constructor(lease: Lease) {
    this.#lease = lease;
    this.token = lease.token;
  }

  get held(): boolean {
    return this.#lease.check();
  }

  get signal(): AbortSignal {
    this.#lease.check();
    this.#signal ??= signalOf(this.#lease);
    return this.#signal;
  }

  release(): Promise<boolean> {
    this.#released ??= this.#lease.release();
    return this.#released;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!(await this.release())) throw this.#lease.loss;
  }
}

/** A signal that reads the clock when it is asked, since a blocked event loop runs no timers. */
function signalOf(lease: Lease): AbortSignal {
  const controller = new AbortController();
  const { signal } = controller;
  if (lease.isLost) controller.abort(lease.loss);
  lease.onLoss = () => controller.abort(lease.loss);
  for (const property of ["aborted", "reason", "throwIfAborted"]) {
    Object.defineProperty(signal, property, {
      get() {
        lease.check();
        return Reflect.get(Object.getPrototypeOf(signal), property, signal);
      },
    });
  }
  return signal;
}
