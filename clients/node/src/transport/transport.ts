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
  readonly #lanes = new Map<string, Lane>();

  constructor(
    private readonly adapter: Adapter,
    private readonly clock: Clock,
    private readonly router: Router,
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
    while (lane.inFlight < IN_FLIGHT) {
      const request = lane.urgent.shift() ?? lane.ordinary.shift();
      if (!request) return;
      if (request.isWanted(this.clock.now())) void this.#attempt(lane, request);
    }
  }

  async #attempt(lane: Lane, request: Request): Promise<void> {
    const { command, priority } = request;
    const sent = this.clock.now();
    const finish = (value: unknown) => request.finish({ sent, value });
    const isLast = priority === "withdrawal" && this.adapter.isClosed();
    lane.inFlight++;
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
