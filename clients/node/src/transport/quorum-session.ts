import type { Adapter } from "../adapters/adapter.js";
import {
  ATTEMPT_TIMEOUT,
  backoff,
  cannotServe,
  type Holder,
  QuorumHolder,
  type Reply,
} from "../protocol/protocol.js";
import { AbandonedAttempts } from "./abandoned.js";
import type { Clock } from "./clock.js";
import { Coordinator } from "./coordinator.js";
import type { LocalQueue } from "./local-queue.js";
import { RenewalQueue } from "./renewal-queue.js";
import { Queue, type Request } from "./request.js";
import { Session } from "./session.js";
import { StrandedVotes } from "./stranded.js";

/** The most connections per coordinator, not counting those for probes and blocking requests. */
const CONNECTIONS = 64;
/** How many of those connections are reserved for renewals and releases. */
const RESERVED = 16;
const MIN_TIMEOUT = 100;

/**
 * The session of a `Quorum`. It sends requests to one coordinator, and moves on if that one fails.
 */
export class QuorumSession extends Session {
  readonly coordinators: readonly Coordinator[];
  readonly queues = new Map<string, LocalQueue>();
  readonly abandoned = new AbandonedAttempts(this);
  readonly stranded = new StrandedVotes(this);
  protected readonly pools: readonly Coordinator[];
  readonly #renewals = new RenewalQueue(
    this.clock,
    `one of ${CONNECTIONS} connections to the coordinator`,
  );
  readonly #releases = new Queue<Request>();
  readonly #acquisitions = new Queue<Request>();
  #current = 0;

  constructor(adapters: readonly Adapter[], clock: Clock) {
    super(clock);
    if (new Set(adapters.map((adapter) => adapter.keyPrefix)).size > 1) {
      throw new TypeError("the clients of a quorum must have the same key prefix");
    }
    this.coordinators = adapters.map(
      (adapter) => new Coordinator(adapter, clock, () => this.startSweeping()),
    );
    this.pools = this.coordinators;
  }

  get current(): Coordinator {
    return this.coordinators[this.#current] as Coordinator;
  }

  holder(key: string, owner: string, ttl: number): Holder {
    return new QuorumHolder(this.current.adapter.keyPrefix, key, owner, ttl);
  }

  isClientClosed(): boolean {
    return this.coordinators.every(({ adapter }) => adapter.isClosed());
  }

  outage(): unknown {
    return this.current.adapter.outage();
  }

  protected awaitsTls(): boolean {
    return this.coordinators.some(({ adapter }) => adapter.awaitsTls?.());
  }

  send(request: Request): Promise<Reply | undefined> {
    if (request.priority === "renewal") this.#renewals.push(request);
    else if (request.priority === "acquire") this.#acquisitions.push(request);
    else this.#releases.push(request);
    this.#drain();
    return request.reply;
  }

  retryPause(failures: number, longest?: number): number {
    const rounds = failures / this.coordinators.length;
    return Number.isInteger(rounds) ? backoff(rounds, longest) : 0;
  }

  override mayRetry(error: unknown): boolean {
    return cannotServe(error) && !this.isClientClosed();
  }

  moveOn(failed: Coordinator): void {
    if (this.current !== failed) return;
    this.#current = (this.#current + 1) % this.coordinators.length;
    this.#drain();
  }

  /**
   * Sends queued requests while connections are free. A request's coordinator is chosen only here,
   * so that no request stays queued for a coordinator that has failed.
   */
  #drain(): void {
    while (this.current.inFlight < CONNECTIONS) {
      const mayAcquire = this.current.inFlight < CONNECTIONS - RESERVED;
      const next =
        this.#renewals.shift() ??
        this.#releases.shift() ??
        (mayAcquire ? this.#acquisitions.shift() : undefined);
      if (!next) return;
      if (next.isWanted(this.clock.now())) void this.#attempt(next, this.current);
    }
  }

  async #attempt(request: Request, coordinator: Coordinator): Promise<void> {
    request.attempts++;
    const reply = await this.#send(request, coordinator);
    const { error } = reply;
    if (error && cannotServe(error)) this.moveOn(coordinator);
    if (!error || request.retries === "single" || !this.mayRetry(error)) {
      return request.finish(reply);
    }
    request.noteRetry(error);
    this.clock.after(this.retryPause(request.attempts), () => this.send(request));
  }

  /** Returns the timeout for one attempt, short enough to leave time for another coordinator. */
  #timeoutOf({ lease, patience, attempts, timeout = Infinity }: Request): number {
    if (lease) return lease / 4;
    const count = this.coordinators.length;
    return patience && attempts < count ? patience / count : timeout;
  }

  /**
   * Sends one attempt. If a shortened timeout passes, the connection stays in use until the request
   * ends, because a late reply may still be useful.
   */
  async #send(request: Request, coordinator: Coordinator): Promise<Reply> {
    const sent = this.clock.now();
    coordinator.inFlight++;
    const { command, priority, isExpendable } = request;
    const reply = coordinator.send(command, priority === "withdrawal", isExpendable);
    const free = ({ error }: Reply) => {
      if (!error) this.#renewals.noteReply();
      coordinator.inFlight--;
      this.#drain();
    };
    const timeout = this.#timeoutOf(request);
    try {
      if (timeout >= ATTEMPT_TIMEOUT) return await reply;
      return await this.clock.attempt(reply, Math.max(timeout, MIN_TIMEOUT));
    } catch (error) {
      void reply.then((late) => late.error || request.onStrayReply?.(late));
      return { sent, error };
    } finally {
      void reply.then(free);
    }
  }
}
