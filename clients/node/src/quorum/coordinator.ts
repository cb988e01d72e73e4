import type { Adapter } from "../adapters/adapter.js";
import { TimeoutError } from "../errors.js";
import { stateOf } from "../info.js";
import { ATTEMPT_TIMEOUT, codeOf, type Reply } from "../protocol.js";
import { Router } from "../router.js";
import { Request, Transport } from "../transport.js";

const MIN_RENEWAL_TIMEOUT = 100;

/**
 * One server that asks the nodes. Its commands block their connection and must not be sent again,
 * so they stay off the application's connection. Renewals and inspections each have their own.
 */
export class Coordinator {
  readonly routers: readonly [Router, Router, Router];
  readonly #renewals: Transport;
  readonly #others: Transport;
  readonly #inspections: Transport;
  readonly #pendingInspections = new Set<Request>();

  constructor(
    readonly adapter: Adapter,
    onOpen: () => void,
  ) {
    const newRouter = () => new Router(adapter, { onOpen, onDemotion() {} }, "always");
    this.routers = [newRouter(), newRouter(), newRouter()];
    this.#renewals = new Transport(adapter, this.routers[0]);
    this.#others = new Transport(adapter, this.routers[1]);
    // Each waits for the slowest node, so a pipeline of them would time out.
    this.#inspections = new Transport(adapter, this.routers[2], 1);
  }

  /** Makes one attempt of a request. */
  async attempt(request: Request): Promise<Reply | undefined> {
    const { command, priority, expires, lease } = request;
    const attempt = new Request(command, priority, expires, "single");
    if (command[0] === "LOCK.QINFO") return this.#inspect(attempt);
    attempt.onStrayReply = request.onStrayReply;
    // Leaves time to renew through another coordinator.
    const timer = lease ? failAfter(attempt, lease / 4) : undefined;
    const reply = await (priority === "renewal" ? this.#renewals : this.#others).send(attempt);
    clearTimeout(timer);
    return reply;
  }

  async #inspect(attempt: Request): Promise<Reply | undefined> {
    const pending = this.#pendingInspections.add(attempt);
    const reply = await this.#inspections.send(attempt);
    if (pending.delete(attempt) && reply?.error && !codeOf(reply.error)) {
      // The others need not find out one by one that the coordinator is gone.
      for (const other of pending) other.finish(reply);
      pending.clear();
    }
    if (!reply || stateOf(reply.value) !== "unknown") return reply;
    return { sent: reply.sent, error: new Error("NOQUORUM too few nodes answered") };
  }
}

function failAfter(attempt: Request, delay: number): NodeJS.Timeout {
  const sent = performance.now();
  const fail = () =>
    attempt.finish({ sent, error: new TimeoutError("timeout waiting for a reply") });
  const timeout = Math.min(Math.max(delay, MIN_RENEWAL_TIMEOUT), ATTEMPT_TIMEOUT);
  return setTimeout(() => setImmediate(fail), timeout).unref();
}
