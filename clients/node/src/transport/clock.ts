import { performance as realPerformance } from "node:perf_hooks";
// Import `setImmediate`, because fake timers replace the global one. A timeout would then not fire
// until the test advanced the time again.
import { setTimeout as realSetTimeout, setImmediate } from "node:timers";
import { TimeoutError } from "../protocol/errors.js";
import { ATTEMPT_TIMEOUT, MAX_TIMER } from "../protocol/protocol.js";

/**
 * An attempt's timeout is split into this many timers in a row. A blocked event loop then uses up
 * only one of them, instead of the whole timeout.
 */
const STEPS = 8;

/** The functions as they were at import. Fake timers replace them later, also in `node:timers`. */
export const realTime = {
  inNextTurn: setImmediate,
  afterDelay: realSetTimeout,
  now: realPerformance.now.bind(realPerformance),
};

export interface Timer {
  cancel(): void;
}

/**
 * Provides monotonic time in milliseconds, timers and timeouts. Tests replace it with a fake clock.
 */
export class Clock {
  now(): number {
    return performance.now();
  }

  /** Runs `action` after `delay`. The timer keeps the process alive only if `isAwaited` is true. */
  after(delay: number, action: () => void, isAwaited = false): Timer {
    const timer = setTimeout(action, Math.min(Math.max(Math.ceil(delay), 1), MAX_TIMER));
    // Under jsdom, `setTimeout` returns a number, which has no `unref`.
    if (!isAwaited) timer.unref?.();
    return { cancel: () => clearTimeout(timer) };
  }

  /**
   * Runs `action` at the time `due`. Use it for timeouts that are nearly always cancelled soon,
   * which `LazyClock` makes cheap.
   */
  timeout(due: number, action: () => void, isAwaited = false): Timer {
    return this.after(due - this.now(), action, isAwaited);
  }

  every(interval: number, action: () => void): Timer {
    const tick = () => {
      timer = this.after(interval, tick);
      action();
    };
    let timer = this.after(interval, tick);
    return { cancel: () => timer.cancel() };
  }

  sleepUntil(deadline: number): Promise<void> {
    return new Promise((resolve) => this.after(deadline - this.now(), resolve, true));
  }

  /**
   * Runs `action` at `deadline`, after reading any replies that have already arrived. The timer
   * keeps the process alive.
   */
  at(deadline: number, action: (nothing: undefined) => void): Timer {
    return this.timeout(deadline, () => afterReading(action), true);
  }

  /**
   * Settles like `promise`, or resolves to undefined at `deadline`. Keeps the process alive
   * meanwhile.
   */
  before<T>(deadline: number, promise: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      const timer = this.at(deadline, resolve);
      promise.then(
        (value) => {
          timer.cancel();
          resolve(value);
        },
        (error) => {
          timer.cancel();
          reject(error);
        },
      );
    });
  }

  /**
   * Settles like `promise`, or rejects with a `TimeoutError` after `limit` ms. Time during which
   * the event loop was blocked counts only in part.
   */
  attempt<T>(promise: Promise<T>, limit = ATTEMPT_TIMEOUT): Promise<T> {
    return new Promise((resolve, reject) => {
      this.watch(promise, this.now(), limit, resolve, reject);
    });
  }

  /**
   * Like `attempt`, but with callbacks, which saves a promise. Exactly one of the two callbacks is
   * called, and never synchronously.
   */
  watch<T>(
    promise: Promise<T>,
    sent: number,
    limit: number,
    onReply: (value: T) => void,
    onFailure: (error: unknown) => void,
  ): void {
    let stepsLeft = STEPS;
    let isOver = false;
    const fail = (error: unknown) => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      onFailure(error);
    };
    const step = () => {
      if (--stepsLeft > 0) timer = this.after(limit / STEPS, step);
      else afterReading(() => fail(new TimeoutError("timeout waiting for a reply")));
    };
    promise.then((value) => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      onReply(value);
    }, fail);
    let timer = this.timeout(sent + limit / STEPS, step);
  }
}

/**
 * Runs `action` after the event loop has polled for I/O. After a blocked loop, timers run first, so
 * a timeout could otherwise beat a reply that has already arrived.
 */
function afterReading(action: (nothing: undefined) => void): void {
  setImmediate(action, undefined);
}
