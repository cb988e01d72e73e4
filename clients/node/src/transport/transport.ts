import type { Adapter } from "../adapters/adapter.js";
import { backoff, IN_FLIGHT, isTransient, type Reply } from "../protocol/protocol.js";
import type { Clock } from "./clock.js";
import { RenewalQueue } from "./renewal-queue.js";
import { type Priority, Queue, type Request } from "./request.js";
import type { Router } from "./router.js";

/**
 * Writes are batched once this many requests are in flight. Batching has a cost, which does not pay
 * off for two callers: the second has no other request to share a write with.
 */
const GATHER_FROM = 2;

/**
 * A group of requests with its own limit on those in flight. Each server has one lane for renewals,
 * and one for all other requests.
 */
class Lane {
  readonly ordinary = new Queue<Request>();
  inFlight = 0;

  constructor(readonly urgent: Queue<Request> | RenewalQueue) {}
}

/**
 * Sends the requests of a session's locks. It limits how many are in flight, queues the rest by
 * priority, and retries after transient errors.
 */
export class Transport {
  readonly #renewals = new Map<string, Lane>();
  readonly #others = new Map<string, Lane>();

  constructor(
    private readonly adapter: Adapter,
    private readonly clock: Clock,
    private readonly router: Router,
  ) {}

  send(request: Request, now?: number): Promise<Reply | undefined> {
    const lane = this.#laneOf(request);
    // If the lane has room, its queues are empty, so sending at once overtakes no other request.
    if (lane.inFlight < IN_FLIGHT) this.#attempt(lane, request, now);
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

  /** Frees the slot of a finished attempt, and sends queued requests while the lane has room. */
  #makeRoom(lane: Lane): void {
    lane.inFlight--;
    while (lane.inFlight < IN_FLIGHT) {
      const request = lane.urgent.shift() ?? lane.ordinary.shift();
      if (!request) return;
      this.#attempt(lane, request);
    }
  }

  /**
   * Sends one attempt. It uses callbacks, because each extra promise would slow down every lock.
   */
  #attempt(lane: Lane, request: Request, sent = this.clock.now()): void {
    const { command, priority } = request;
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
      // The attempt never took a slot, so do not call `#makeRoom`, which would recurse once for
      // each queued request.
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
