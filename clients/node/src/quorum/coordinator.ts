import type { Adapter } from "../adapters/adapter.js";
import { TimeoutError } from "../errors.js";
import { stateOf } from "../info.js";
import { ATTEMPT_TIMEOUT, type Reply } from "../protocol.js";
import { Router } from "../router.js";
import { Request, Transport } from "../transport.js";

const MIN_RENEWAL_TIMEOUT = 100;

/**
 * One server that asks the nodes. Its commands block their connection and must not be sent again,
 * so they stay off the application's connection, and renewals have one to themselves.
 */
export class Coordinator {
  readonly routers: readonly [Router, Router];
  readonly #renewals: Transport;
  readonly #others: Transport;

  constructor(
    readonly adapter: Adapter,
    onOpen: () => void,
  ) {
    const newRouter = () => new Router(adapter, { onOpen, onDemotion() {} }, "always");
    this.routers = [newRouter(), newRouter()];
    this.#renewals = new Transport(adapter, this.routers[0]);
    this.#others = new Transport(adapter, this.routers[1]);
  }

  /** Makes one attempt of a request. */
  async attempt(request: Request): Promise<Reply | undefined> {
    const { command, priority, expires, lease } = request;
    const attempt = new Request(command, priority, expires, "single");
    attempt.onStrayReply = request.onStrayReply;
    // Leaves time to renew through another coordinator.
    const timer = lease ? failAfter(attempt, lease / 4) : undefined;
    const reply = await (priority === "renewal" ? this.#renewals : this.#others).send(attempt);
    clearTimeout(timer);
    if (command[0] !== "LOCK.QINFO" || !reply || stateOf(reply.value) !== "unknown") return reply;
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
