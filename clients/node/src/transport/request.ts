import { TimeoutError } from "../protocol/errors.js";
import type { Command, Reply } from "../protocol/protocol.js";
import type { Clock, Timer } from "./clock.js";

/**
 * Decides the order of queued requests. A withdrawal undoes an acquisition. It has the priority of
 * a release, but still gets one attempt after the Redis client was closed.
 */
export type Priority = "renewal" | "release" | "withdrawal" | "acquire";

/** Whether transient errors are retried. With "single", the first error is the request's result. */
export type Retries = "repeated" | "single";

/**
 * A command to send, with the state of its retries. It ends with a reply, by expiry or by `cancel`.
 */
export class Request {
  /**
   * Resolves to the reply, or to undefined if the request is cancelled, expires before an attempt,
   * or outlasts `waitUntil`.
   */
  readonly reply: Promise<Reply | undefined>;
  /** Set for a renewal: the length in milliseconds of the lease that is being renewed. */
  lease: number | undefined;
  /**
   * On a quorum, a shorter timeout for each attempt, which leaves time to try another coordinator.
   */
  timeout: number | undefined;
  /** Set for a release whose caller gives up before the lease ends: how long that caller waits. */
  patience: number | undefined;
  /** Called with each transient error that leads to a retry. */
  onRetry: ((error: unknown) => void) | undefined;
  /** Called with each reply that arrives after the request has ended. */
  onStrayReply: ((reply: Reply) => void) | undefined;
  /** On a quorum, whether closing the session may abort this request while it is in flight. */
  isExpendable = false;
  attempts = 0;
  /** The last transient error other than a timeout. */
  cause: unknown;
  #resolve: ((reply: Reply | undefined) => void) | undefined;
  #timer: Timer | undefined;

  constructor(
    readonly command: Command,
    readonly priority: Priority,
    readonly expires: number,
    readonly retries: Retries = "repeated",
  ) {
    this.reply = new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  /**
   * Resolves `reply` to undefined at `deadline`, while the request goes on. `clock.before` does the
   * same for any promise, but needs two more of them.
   */
  waitUntil(clock: Clock, deadline: number): void {
    if (this.#resolve) this.#timer = clock.at(deadline, this.#resolve);
  }

  isWanted(now: number): boolean {
    if (now >= this.expires) this.cancel();
    return this.#resolve !== undefined;
  }

  noteRetry(error: unknown): void {
    if (!(error instanceof TimeoutError)) this.cause = error;
    this.onRetry?.(error);
  }

  finish(reply: Reply): void {
    this.#timer?.cancel();
    (this.#resolve ?? this.onStrayReply)?.(reply);
    this.#resolve = undefined;
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#resolve?.(undefined);
    this.#resolve = undefined;
  }
}

/** A FIFO queue made of two stacks, because `Array.shift` takes linear time on a long array. */
export class Queue<T> {
  #front: T[] = [];
  #back: T[] = [];

  push(item: T): void {
    this.#back.push(item);
  }

  shift(): T | undefined {
    if (this.#front.length > 0) return this.#front.pop();
    if (this.#back.length === 0) return undefined;
    [this.#front, this.#back] = [this.#back.reverse(), this.#front];
    return this.#front.pop();
  }
}
