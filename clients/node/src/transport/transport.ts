import type { Adapter } from "../adapters/adapter.js";
import { backoff, IN_FLIGHT, isTransient, type Reply } from "../protocol/protocol.js";
import type { Clock } from "./clock.js";
import { RenewalQueue } from "./renewal-queue.js";
import { type Priority, Queue, type Request } from "./request.js";
import type { Router } from "./router.js";

/**
 * With so many requests in flight, the next waits for others to share its write. That has a cost,
 * and the second of two callers has nobody to wait for.
 */
const GATHER_FROM = 2;

/** The renewals for a server, or its other requests. */
class Lane {
  readonly ordinary = new Queue<Request>();
  inFlight = 0;

  constructor(readonly urgent: Queue<Request> | RenewalQueue) {}
}

/** Bounds, orders and retries the requests of all locks. */
export class Transport {
  readonly #renewals = new Map<string, Lane>();
  readonly #others = new Map<string, Lane>();

  constructor(
    private readonly adapter: Adapter,
    private readonly clock: Clock,
    private readonly router: Router,
  ) {}

  send(request: Request): Promise<Reply | undefined> {
    const lane = this.#laneOf(request);
    // Requests wait only while the lane is full.
    if (lane.inFlight < IN_FLIGHT) this.#attempt(lane, request);
    else (request.priority === "acquire" ? lane.ordinary : lane.urgent).push(request);
    return request.reply;
  }

  #laneOf({ priority, command }: Request): Lane {
    const lanes = priority === "renewal" ? this.#renewals : this.#others;
    const server = this.adapter.serverOf(command[1]);
    let lane = lanes.get(server);
    if (!lane) {
      const bound = `one of ${IN_FLIGHT} places for requests to the server`;
      lane = new Lane(priority === "renewal" ? new RenewalQueue(this.clock, bound) : new Queue());
      lanes.set(server, lane);
    }
    return lane;
  }

  /** Gives the place of an attempt that is over to the requests that wait. */
  #makeRoom(lane: Lane): void {
    lane.inFlight--;
    while (lane.inFlight < IN_FLIGHT) {
      const request = lane.urgent.shift() ?? lane.ordinary.shift();
      if (!request) return;
      this.#attempt(lane, request);
    }
  }

  /** Has listeners in place of promises, each of which would make a free lock dearer. */
  #attempt(lane: Lane, request: Request): void {
    const { command, priority } = request;
    const sent = this.clock.now();
    if (!request.isWanted(sent)) return;
    const isLast = priority === "withdrawal" && this.adapter.isClosed();
    const finish = (value: unknown) => request.finish({ sent, value });
    const onReply = (value: unknown) => {
      finish(value);
      if (lane.urgent instanceof RenewalQueue) lane.urgent.noteReply();
      this.#makeRoom(lane);
    };
    const onFailure = (error: unknown) => {
      this.#fail(request, sent, error, isLast);
      this.#makeRoom(lane);
    };
    if (lane.inFlight >= GATHER_FROM) this.adapter.gatherWrites?.();
    request.attempts++;
    try {
      if (isLast) this.router.bypass(command).then(onReply, onFailure);
      else this.router.send(command, sent, onReply, onFailure, finish);
      lane.inFlight++;
    } catch (error) {
      // Took no place. Making room here would nest one call for each request that waits.
      this.#fail(request, sent, error, isLast);
    }
  }

  #fail(request: Request, sent: number, error: unknown, isLast: boolean): void {
    if (!isLast && request.retries === "repeated" && this.#mayRetry(request.priority, error)) {
      request.noteRetry(error);
      this.clock.after(backoff(request.attempts), () => this.send(request));
    } else {
      request.finish({ sent, error });
    }
  }

  #mayRetry(priority: Priority, error: unknown): boolean {
    if (priority === "renewal") return true;
    return isTransient(error) && (priority === "withdrawal" || !this.adapter.isClosed());
  }
}
