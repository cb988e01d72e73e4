import type { Adapter } from "../adapters/adapter.js";
import { TimeoutError } from "../errors.js";
import { Link } from "../link.js";
import { backoff, type Claim, isTransient, QuorumClaim, type Reply } from "../protocol.js";
import type { Router } from "../router.js";
import type { Request } from "../transport.js";
import { Coordinator } from "./coordinator.js";
import type { Line } from "./line.js";

/** Gets each request to a coordinator, and moves to the next when one fails. */
export class QuorumLink extends Link {
  readonly coordinators: readonly Coordinator[];
  readonly lines = new Map<string, Line>();
  protected readonly routers: readonly Router[];
  #current = 0;

  constructor(adapters: readonly Adapter[]) {
    super();
    if (new Set(adapters.map((adapter) => adapter.keyPrefix)).size > 1) {
      throw new TypeError("the clients of a quorum must have the same key prefix");
    }
    this.coordinators = adapters.map((each) => new Coordinator(each, () => this.startSweeping()));
    this.routers = this.coordinators.flatMap((coordinator) => coordinator.routers);
  }

  get current(): Coordinator {
    return this.coordinators[this.#current] as Coordinator;
  }

  claim(key: string, owner: string, ttl: number): Claim {
    return new QuorumClaim(this.current.adapter.keyPrefix, key, owner, ttl);
  }

  isClientClosed(): boolean {
    return this.coordinators.every(({ adapter }) => adapter.isClosed());
  }

  outage(): unknown {
    return this.current.adapter.outage();
  }

  send(request: Request, coordinator = this.current): Promise<Reply | undefined> {
    if (request.isWanted()) void this.#attempt(request, coordinator);
    return request.reply;
  }

  retryPause(failures: number, longest?: number): number {
    const rounds = failures / this.coordinators.length;
    return Number.isInteger(rounds) ? backoff(rounds, longest) : 0;
  }

  moveOn(failed: Coordinator): void {
    if (this.current === failed) this.#current = (this.#current + 1) % this.coordinators.length;
  }

  async #attempt(request: Request, coordinator: Coordinator): Promise<void> {
    request.attempts++;
    const reply = await coordinator.attempt(request);
    if (!reply) return request.cancel();
    const { error } = reply;
    if (error && isTransient(error)) this.moveOn(coordinator);
    if (!error || request.retries === "single" || !this.mayRetry(error))
      return request.finish(reply);
    if (!(error instanceof TimeoutError)) request.cause = error;
    setTimeout(() => this.send(request), this.retryPause(request.attempts)).unref();
  }
}
