import { TimeoutError } from "../protocol/errors.js";
import { decodeInfo } from "../protocol/info.js";
import {
  ATTEMPT_TIMEOUT,
  cannotServe,
  codeOf,
  type Holder,
  type Reply,
} from "../protocol/protocol.js";
import type { Coordinator } from "../transport/coordinator.js";
import type { LocalQueue } from "../transport/local-queue.js";
import type { QuorumSession } from "../transport/quorum-session.js";
import { Request } from "../transport/request.js";

const PROBE_INTERVAL = 1000;
/**
 * The blocked connection counts as dead after this many probes in a row find the lock free, or held
 * by the attempt itself.
 */
const IDLE_PROBES = 3;

/**
 * One LOCK.QACQUIRE request, which must never be sent twice. Each attempt has a unique owner, so
 * that it can be released without a token.
 */
export class Attempt {
  readonly #request: Request;
  /** The local queue whose connection is blocked by this attempt's request. */
  #blocked: LocalQueue | undefined;
  readonly #coordinator: Coordinator;
  #isRefused = false;
  /** Whether a token or nil has arrived, so that no grant can follow. */
  #isAnswered = false;
  #hasFailed = false;
  #isProbing = false;
  #idleProbes = 0;
  #undone: Promise<unknown> | undefined;

  constructor(
    private readonly session: QuorumSession,
    readonly holder: Holder,
    options: readonly string[],
    until: number,
  ) {
    const command = [
      "LOCK.QACQUIRE",
      holder.key,
      holder.owner,
      `${holder.ttl}`,
      ...options,
    ] as const;
    this.#request = new Request(command, "acquire", until, "single");
    this.#coordinator = session.current;
    this.#request.onStrayReply = ({ value, error }) => {
      this.#isAnswered ||= !error;
      if (value) void this.release();
    };
  }

  /** Whether the nodes may have a grant for this attempt. */
  get mayHold(): boolean {
    return this.#request.attempts > 0 && !this.#isRefused;
  }

  async ask(timeout: number): Promise<Reply> {
    this.#request.timeout = timeout;
    void this.session.send(this.#request);
    const reply = await this.#reply();
    this.#noteReply(reply);
    return reply;
  }

  async block(queue: LocalQueue): Promise<Reply> {
    const { session } = this;
    const coordinator = this.#coordinator;
    this.#blocked = queue;
    this.#request.attempts++;
    void queue.block(coordinator, this.#request.command).then((reply) => {
      if (!reply.error) this.#blocked = undefined;
      this.#noteReply(reply);
      this.#request.finish(reply);
    });
    const probes = session.clock.every(PROBE_INTERVAL, () => this.#probe(coordinator));
    const reply = await this.#reply();
    probes.cancel();
    // Move to the next coordinator, unless the error came from abandoning the attempt, which closes
    // its connection.
    if (reply.error && cannotServe(reply.error) && !this.#undone) session.moveOn(coordinator);
    return reply;
  }

  /** Gives up the attempt, and releases any grant that it has got or may still get. */
  abandon(): Promise<unknown> {
    this.#undone ??= this.#undo();
    return this.#undone;
  }

  async #undo(): Promise<void> {
    this.#request.cancel();
    this.#blocked?.disconnect();
    if (!this.mayHold) return;
    const { session } = this;
    const hasFailed = this.#hasFailed || session.current !== this.#coordinator;
    let isHealthy = false;
    session.clock.after(ATTEMPT_TIMEOUT, () => {
      // Release again, because the first release may have reached the nodes before the request.
      void this.release();
      if (this.mayHold && !this.#isAnswered && !isHealthy) session.abandoned.add(this.holder);
    });
    const first = this.#newRelease();
    const reply = await session.send(first);
    // A cancelled attempt has no reply, so judge the coordinator by whether it answered this
    // release at the first try.
    isHealthy = !hasFailed && reply !== undefined && first.attempts === 1;
  }

  #noteReply(reply: Reply): void {
    this.#isRefused = isRefusal(reply);
    if (reply.error && codeOf(reply.error) === "NOQUORUM" && cannotServe(reply.error)) {
      this.session.stranded.add(this.holder);
    }
  }

  async #reply(): Promise<Reply> {
    const reply = await this.session.clock.before(this.#request.expires, this.#request.reply);
    if (reply && !reply.error) this.#isAnswered = true;
    else this.#hasFailed = true;
    return reply ?? { sent: 0, error: new TimeoutError("timeout waiting for a reply") };
  }

  release(): Promise<Reply | undefined> {
    return this.session.send(this.#newRelease());
  }

  #newRelease(): Request {
    const { holder, session } = this;
    return new Request(holder.release(null), "withdrawal", session.clock.now() + holder.ttl);
  }

  /**
   * Checks on the coordinator over another connection. The blocked connection is silent whether the
   * coordinator is alive or not.
   */
  async #probe(coordinator: Coordinator): Promise<void> {
    if (this.#isProbing) return;
    const { holder } = this;
    this.#isProbing = true;
    const reply = await coordinator.probe(holder.info());
    this.#isProbing = false;
    if (reply?.error && cannotServe(reply.error)) this.#request.finish(reply);
    if (!reply?.value) return;
    const { locked, grants } = decodeInfo(holder.name, reply.value);
    const isIdle = !locked || grants.some(({ owner }) => owner === holder.owner);
    this.#idleProbes = isIdle ? this.#idleProbes + 1 : 0;
    if (this.#idleProbes < IDLE_PROBES) return;
    const error = new TimeoutError("timeout waiting for a lock that nobody else holds");
    this.#request.finish({ sent: reply.sent, error });
  }
}

function isRefusal({ value, error }: Reply): boolean {
  return error ? codeOf(error) !== undefined || neverConnected(error) : value === null;
}

/**
 * Whether connecting failed. The package's own connections never reconnect, so the request then has
 * not left the process.
 */
function neverConnected(error: unknown): boolean {
  const { code, syscall } = Object(error);
  // If a host name has several addresses, the error has a `code` but no `syscall`.
  return code === "ECONNREFUSED" || syscall === "connect" || syscall === "getaddrinfo";
}
