import { Clock, type Timer } from "./clock.js";

/** How long a new timeout waits in a batch before it gets a real timer, in milliseconds. */
const BATCH_TIME = 10;

class Timeout implements Timer {
  timer: Timer | undefined;

  constructor(
    readonly due: number,
    public action: (() => void) | undefined,
    readonly isAwaited: boolean,
  ) {}

  cancel(): void {
    this.action = undefined;
    this.timer?.cancel();
  }
}

/** The timeouts that began at about the same time. */
interface Batch {
  readonly opened: number;
  readonly timeouts: Timeout[];
  isAwaited: boolean;
}

/**
 * A clock that creates a timeout's timer only if the timeout is not cancelled within a few
 * milliseconds. Acquiring and releasing a free lock starts five timeouts, and real timers for them
 * would be its largest cost.
 */
export class LazyClock extends Clock {
  #batch: Batch | undefined;

  override now(): number {
    const now = super.now();
    // Drop an old batch here too. Its timer may never fire, if the application's fake timers have
    // discarded it.
    if (this.#batch && Math.abs(now - this.#batch.opened) > BATCH_TIME) this.#batch = undefined;
    return now;
  }

  override timeout(due: number, action: () => void, isAwaited = false): Timer {
    let batch = this.#batch;
    if (!batch || (isAwaited && !batch.isAwaited)) batch = this.#open(isAwaited);
    if (due < batch.opened + 2 * BATCH_TIME) return super.timeout(due, action, isAwaited);
    const timeout = new Timeout(due, action, isAwaited);
    batch.timeouts.push(timeout);
    return timeout;
  }

  #open(isAwaited: boolean): Batch {
    const batch = { opened: this.now(), timeouts: [], isAwaited };
    this.#batch = batch;
    this.after(BATCH_TIME, () => this.#setTimers(batch), isAwaited);
    return batch;
  }

  #setTimers(batch: Batch): void {
    if (this.#batch === batch) this.#batch = undefined;
    for (const timeout of batch.timeouts) {
      const { due, action, isAwaited } = timeout;
      if (!action) continue;
      const delay = due - this.now();
      // Run an overdue action now, since a new timer would delay it by another turn of the event
      // loop.
      if (delay <= 0) action();
      else timeout.timer = this.after(delay, action, isAwaited);
    }
  }
}
