import { TimeoutError } from "../protocol/errors.js";
import type { Command, Reply } from "../protocol/protocol.js";

/** A withdrawal ranks like a release, but gets an attempt even after the client was closed. */
export type Priority = "renewal" | "release" | "withdrawal" | "acquire";

/** After a single attempt, the error is the reply even if it is transient. */
export type Retries = "repeated" | "single";

/** A command that is sent again after transient errors, until it has a reply or is given up. */
export class Request {
  /** Undefined if the request was cancelled, or was found expired before an attempt. */
  readonly reply: Promise<Reply | undefined>;
  /** For a renewal: the length of the lease that depends on it. */
  lease: number | undefined;
  /** Over a quorum: a shorter limit for an attempt, which leaves time for another coordinator. */
  timeout: number | undefined;
  /** For a release: for how long its caller waits, if that is less than the lease. */
  patience: number | undefined;
  /** Gets each transient error after which the request is repeated. */
  onRetry: ((error: unknown) => void) | undefined;
  /** Gets the replies that arrive when the request is over. */
  onStrayReply: ((reply: Reply) => void) | undefined;
  /** Over a quorum: whether closing may end an attempt that is in flight. */
  isExpendable = false;
  attempts = 0;
  /** The last transient error other than a timeout. */
  cause: unknown;
  #resolve: ((reply: Reply | undefined) => void) | undefined;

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

  isWanted(now: number): boolean {
    if (now >= this.expires) this.cancel();
    return this.#resolve !== undefined;
  }

  noteRetry(error: unknown): void {
    if (!(error instanceof TimeoutError)) this.cause = error;
    this.onRetry?.(error);
  }

  finish(reply: Reply): void {
    (this.#resolve ?? this.onStrayReply)?.(reply);
    this.#resolve = undefined;
  }

  cancel(): void {
    this.#resolve?.(undefined);
    this.#resolve = undefined;
  }
}

/** First in, first out. `Array.shift` copies a long array. */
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
