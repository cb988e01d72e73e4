// Not the global one, which fake timers would hold back beyond the time that a test has advanced.
import { setImmediate } from "node:timers";
import { TimeoutError } from "../protocol/errors.js";
import { ATTEMPT_TIMEOUT, MAX_TIMER } from "../protocol/protocol.js";

/** An attempt's time limit runs in so many steps, and a blocked event loop uses up only one. */
const STEPS = 8;

export interface Timer {
  cancel(): void;
}

/** Monotonic time in milliseconds, and waiting with time limits. Tests bring their own time. */
export class Clock {
  now(): number {
    return performance.now();
  }

  /** Runs an action after a delay. Only a timer that a caller waits for keeps the process alive. */
  after(delay: number, action: () => void, isAwaited = false): Timer {
    const timer = setTimeout(action, Math.min(Math.max(Math.ceil(delay), 1), MAX_TIMER));
    // Under jsdom a timer is a number.
    if (!isAwaited) timer.unref?.();
    return { cancel: () => clearTimeout(timer) };
  }

  /** Like `after`, but at an instant, and for an action that is nearly always cancelled soon. */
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

  /** Runs an action at the deadline, after the replies that came. Keeps the process alive. */
  at(deadline: number, action: (nothing: undefined) => void): Timer {
    return this.timeout(deadline, () => afterReading(action), true);
  }

  /** A promise's value, or undefined at the deadline. Keeps the process alive until then. */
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

  /** Rejects when the process could have read a reply for the length of the limit. */
  attempt<T>(promise: Promise<T>, limit = ATTEMPT_TIMEOUT): Promise<T> {
    return new Promise((resolve, reject) => {
      this.watch(promise, this.now(), limit, resolve, reject);
    });
  }

  /** Like `attempt`, without a further promise. Calls one of the listeners, once, and later. */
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

/** After a blocked event loop timers run before I/O, so a timeout first lets the replies be read. */
function afterReading(action: (nothing: undefined) => void): void {
  setImmediate(action, undefined);
}
