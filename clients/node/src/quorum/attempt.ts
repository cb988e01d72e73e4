import { TimeoutError } from "../errors.js";
import { decodeInfo } from "../info.js";
import { ATTEMPT_TIMEOUT, type Claim, codeOf, isTransient, type Reply } from "../protocol.js";
import { Request } from "../transport.js";
import { before } from "../waiting.js";
import type { Coordinator } from "./coordinator.js";
import type { Line } from "./line.js";
import type { QuorumLink } from "./link.js";

const PROBE_INTERVAL = 1000;
/** After so many probes in a row that find nothing to wait for, the blocked connection is dead. */
const IDLE_PROBES = 3;
/** How long a probe may wait behind those of other keys. */
const PROBE_EXPIRY = 5000;

/** One LOCK.QACQUIRE. It cannot be sent again, so it has an owner of its own to be undone by. */
export class Attempt {
  readonly coordinator: Coordinator;
  readonly #request: Request;
  /** The line whose connection this attempt blocks. */
  #blocked: Line | undefined;
  #isRefused = false;
  #isProbing = false;
  #idleProbes = 0;
  #undone: Promise<unknown> | undefined;

  constructor(
    private readonly link: QuorumLink,
    readonly claim: Claim,
    options: readonly string[],
    until: number,
  ) {
    const command = ["LOCK.QACQUIRE", claim.key, claim.owner, `${claim.ttl}`, ...options] as const;
    this.coordinator = link.current;
    this.#request = new Request(command, "acquire", until, "single");
    this.#request.onStrayReply = ({ value }) => {
      if (value) void this.#release();
    };
  }

  async ask(): Promise<Reply> {
    void this.link.send(this.#request, this.coordinator);
    const reply = await this.#reply();
    this.#isRefused = isRefusal(reply);
    return reply;
  }

  async block(line: Line): Promise<Reply> {
    this.#blocked = line;
    void line.block(this.coordinator, this.#request.command).then((reply) => {
      if (!reply.error) this.#blocked = undefined;
      this.#isRefused = isRefusal(reply);
      this.#request.finish(reply);
    });
    const probes = setInterval(() => this.#probe(), PROBE_INTERVAL);
    return this.#reply().finally(() => clearInterval(probes));
  }

  /** Releases whatever the request has been or will be granted. */
  abandon(): Promise<unknown> {
    this.#undone ??= this.#undo();
    return this.#undone;
  }

  async #undo(): Promise<void> {
    this.#request.cancel();
    this.#blocked?.disconnect();
    if (this.#isRefused) return;
    // The first release may overtake the request.
    setTimeout(() => this.#release(), ATTEMPT_TIMEOUT).unref();
    await this.#release();
  }

  async #reply(): Promise<Reply> {
    const reply = await before(this.#request.expires, this.#request.reply);
    return reply ?? { sent: 0, error: new TimeoutError("timeout waiting for a reply") };
  }

  #release(): Promise<unknown> {
    const { claim, link } = this;
    return link.send(new Request(claim.release(null), "withdrawal", performance.now() + claim.ttl));
  }

  /** Tests the coordinator, since a blocked connection is silent whether it lives or not. */
  async #probe(): Promise<void> {
    if (this.#isProbing) return;
    const { claim } = this;
    const probe = new Request(claim.info(), "acquire", performance.now() + PROBE_EXPIRY, "single");
    this.#isProbing = true;
    const reply = await this.link.send(probe, this.coordinator);
    this.#isProbing = false;
    if (reply?.error && isTransient(reply.error)) this.#request.finish(reply);
    if (!reply?.value) return;
    const { locked, grants } = decodeInfo(claim.name, reply.value);
    const isIdle = !locked || grants.some(({ owner }) => owner === claim.owner);
    this.#idleProbes = isIdle ? this.#idleProbes + 1 : 0;
    if (this.#idleProbes < IDLE_PROBES) return;
    const error = new TimeoutError("timeout waiting for a lock that nobody else holds");
    this.#request.finish({ sent: reply.sent, error });
  }
}

function isRefusal({ value, error }: Reply): boolean {
  return error ? codeOf(error) !== undefined : value === null;
}
