import type { Adapter } from "../adapters/adapter.js";
import { backoff, IN_FLIGHT, isTransient, type Reply } from "../protocol/protocol.js";
import type { Clock } from "./clock.js";
import { type Priority, Queue, type Request } from "./request.js";
import type { Router } from "./router.js";

/** The renewals for a server, or its other requests. */
class Lane {
  readonly urgent = new Queue<Request>();
  readonly ordinary = new Queue<Request>();
  inFlight = 0;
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
    if (lane.inFlight < IN_FLIGHT) void this.#attempt(lane, request);
    else (request.priority === "acquire" ? lane.ordinary : lane.urgent).push(request);
    return request.reply;
  }

  #laneOf({ priority, command }: Request): Lane {
    const lanes = priority === "renewal" ? this.#renewals : this.#others;
    const server = this.adapter.serverOf(command[1]);
    let lane = lanes.get(server);
    if (!lane) {
      lane = new Lane();
      lanes.set(server, lane);
    }
    return lane;
  }

  #drain(lane: Lane): void {
    while (lane.inFlight < IN_FLIGHT) {
      const request = lane.urgent.shift() ?? lane.ordinary.shift();
      if (!request) return;
      void this.#attempt(lane, request);
    }
  }

  async #attempt(lane: Lane, request: Request): Promise<void> {
    const { command, priority } = request;
    const sent = this.clock.now();
    if (!request.isWanted(sent)) return;
    const finish = (value: unknown) => request.finish({ sent, value });
    const isLast = priority === "withdrawal" && this.adapter.isClosed();
    if (lane.inFlight++ > 0) this.adapter.gatherWrites?.();
    request.attempts++;
    try {
      finish(await (isLast ? this.router.bypass(command) : this.router.send(command, finish)));
    } catch (error) {
      if (!isLast && request.retries === "repeated" && this.#mayRetry(priority, error)) {
        request.noteRetry(error);
        this.clock.after(backoff(request.attempts), () => this.send(request));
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
