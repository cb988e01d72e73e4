import type { Adapter } from "./adapters/adapter.js";
import { TimeoutError } from "./errors.js";
import { backoff, type Command, IN_FLIGHT, isTransient, type Reply } from "./protocol.js";
import type { Router } from "./router.js";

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
  /** Gets the replies that arrive when the request is over. */
  onStrayReply: ((reply: Reply) => void) | undefined;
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

  isWanted(): boolean {
    if (performance.now() >= this.expires) this.cancel();
    return this.#resolve !== undefined;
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
class Queue<T> {
  #front: T[] = [];
  #back: T[] = [];

  push(item: T): void {
    this.#back.push(item);
  }

  shift(): T | undefined {
    if (this.#front.length === 0) [this.#front, this.#back] = [this.#back.reverse(), this.#front];
    return this.#front.pop();
  }
}

/** The renewals for a server, or its other requests. */
class Lane {
  readonly urgent = new Queue<Request>();
  readonly ordinary = new Queue<Request>();
  inFlight = 0;
}

/** Bounds, orders and retries the requests of all locks. */
export class Transport {
  readonly #lanes = new Map<string, Lane>();

  constructor(
    private readonly adapter: Adapter,
    private readonly router: Router,
    private readonly maxInFlight = IN_FLIGHT,
  ) {}

  send(request: Request): Promise<Reply | undefined> {
    const name = `${request.priority === "renewal"} ${this.adapter.serverOf(request.command[1])}`;
    const lane = this.#lanes.get(name) ?? new Lane();
    this.#lanes.set(name, lane);
    (request.priority === "acquire" ? lane.ordinary : lane.urgent).push(request);
    this.#drain(lane);
    return request.reply;
  }

  #drain(lane: Lane): void {
    while (lane.inFlight < this.maxInFlight) {
      const request = lane.urgent.shift() ?? lane.ordinary.shift();
      if (!request) return;
      if (request.isWanted()) void this.#attempt(lane, request);
    }
  }

  async #attempt(lane: Lane, request: Request): Promise<void> {
    const { command, priority } = request;
    const sent = performance.now();
    const finish = (value: unknown) => request.finish({ sent, value });
    const isLast = priority === "withdrawal" && this.adapter.isClosed();
    lane.inFlight++;
    request.attempts++;
    try {
      finish(await (isLast ? this.router.bypass(command) : this.router.send(command, finish)));
    } catch (error) {
      if (!isLast && request.retries === "repeated" && this.#mayRetry(priority, error)) {
        if (!(error instanceof TimeoutError)) request.cause = error;
        const pause = backoff(request.attempts);
        setTimeout(() => this.send(request), Math.ceil(pause)).unref();
      } else {
        request.finish({ sent, error });
      }
    } finally {
      lane.inFlight--;
      this.#drain(lane);
    }
  }

  #mayRetry(priority: Priority, error: unknown): boolean {
    if (priority === "renewal") return true;
    return isTransient(error) && (priority === "withdrawal" || !this.adapter.isClosed());
  }
}
