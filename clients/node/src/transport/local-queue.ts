import { type Connection, PRIMARY } from "../adapters/adapter.js";
import type { Command, Reply } from "../protocol/protocol.js";
import type { Clock } from "./clock.js";
import type { Coordinator } from "./coordinator.js";

/** Called when the waiter has become the head of the queue. */
type Waiter = () => void;

/**
 * This process's waiters for one key of a quorum. Only the first of them sends a blocking request,
 * so they share one connection.
 */
export class LocalQueue {
  /** Whether a coordinator has said that the lock is taken, and none has failed since. */
  isContended = false;
  /** The last error from a coordinator. It is cleared when a coordinator answers. */
  cause: unknown;
  readonly #waiters = new Set<Waiter>();
  #connection: Connection | undefined;
  #connectedTo: Coordinator | undefined;

  constructor(private readonly clock: Clock) {}

  get head(): Waiter | undefined {
    return this.#waiters.values().next().value;
  }

  join(waiter: Waiter): void {
    this.#waiters.add(waiter);
  }

  leave(waiter: Waiter): void {
    const wasHead = this.head === waiter;
    this.#waiters.delete(waiter);
    if (!this.head) this.disconnect();
    else if (wasHead) this.head();
  }

  /** Sends a request with BLOCK over the queue's connection, without retries or a timeout. */
  async block(coordinator: Coordinator, command: Command): Promise<Reply> {
    if (coordinator !== this.#connectedTo) this.disconnect();
    const sent = this.clock.now();
    try {
      this.#connection ??= coordinator.adapter.open(PRIMARY);
      this.#connectedTo = coordinator;
      return { sent, value: await this.#connection.send(command) };
    } catch (error) {
      return { sent, error };
    }
  }

  disconnect(): void {
    this.#connection?.close();
    this.#connection = undefined;
  }
}
