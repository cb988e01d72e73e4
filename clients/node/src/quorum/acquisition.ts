import { Acquisition, TOO_SLOW } from "../acquisition.js";
import { TimeoutError } from "../errors.js";
import type { Lease } from "../lease.js";
import { clientClosedError } from "../link.js";
import {
  decodeQuorumGrant,
  explain,
  GRACE,
  isTransient,
  type Reply,
  randomId,
} from "../protocol.js";
import { before } from "../waiting.js";
import { Attempt } from "./attempt.js";
import { Line } from "./line.js";
import type { QuorumLink } from "./link.js";

/** One call's wait for a lock over a quorum: first in the process's line, then at a coordinator. */
export class QuorumAcquisition extends Acquisition<QuorumLink> {
  #attempt: Attempt | undefined;

  protected async obtain(): Promise<Lease> {
    const { key, wait, mode } = this.settings;
    if (mode.includes("LIMIT")) {
      throw new TypeError("a quorum cannot keep a limit: two majorities can each see room");
    }
    if (wait === 0) return this.#ask(new Line());
    const { lines } = this.link;
    const line = lines.get(key) ?? new Line();
    const waiter = () => this.wake?.();
    lines.set(key, line);
    line.join(waiter);
    try {
      while (line.head !== waiter && performance.now() < this.deadline) await this.#pause(Infinity);
      if (line.head !== waiter) {
        if (line.cause) throw line.cause;
        // Otherwise no coordinator has said that the lock is busy, and this caller asks for itself.
        if (line.isContended) throw this.busy();
      }
      return await this.#ask(line);
    } catch (error) {
      // First, so that the next head does not get a connection that is about to be closed.
      void this.giveUp();
      throw error;
    } finally {
      line.leave(waiter);
      if (!line.head) lines.delete(key);
    }
  }

  protected async giveUp(): Promise<void> {
    await this.#attempt?.abandon();
  }

  async #ask(line: Line): Promise<Lease> {
    for (let failures = 0; ; ) {
      const blocks = line.isContended && performance.now() < this.deadline;
      const attempt = this.#newAttempt(blocks);
      const reply = await (blocks ? attempt.block(line) : attempt.ask());
      this.throwIfCancelled();
      if (reply.error) {
        await this.#recover(line, attempt, reply.error, ++failures);
        continue;
      }
      failures = 0;
      line.cause = undefined;
      this.cause = undefined;
      const isBusy = reply.value === null;
      line.isContended ||= isBusy;
      const lease = isBusy ? undefined : await this.#accept(attempt, reply, blocks);
      if (lease) return lease;
      void attempt.abandon();
      if (performance.now() >= this.deadline) throw isBusy ? this.busy() : this.failure(TOO_SLOW);
    }
  }

  #newAttempt(blocks: boolean): Attempt {
    this.throwIfCancelled();
    const { key, owner, ttl, mode } = this.settings;
    const left = Math.max(Math.ceil(this.deadline - performance.now()), 1);
    const options = blocks ? [...mode, "BLOCK", `${left === Infinity ? 0 : left}`] : mode;
    const claim = this.link.claim(key, `${owner}:${randomId()}`, ttl);
    this.#attempt = new Attempt(this.link, claim, options, this.deadline + GRACE);
    return this.#attempt;
  }

  /** Prepares for the next coordinator, or throws. */
  async #recover(line: Line, attempt: Attempt, error: unknown, failures: number): Promise<void> {
    const { link } = this;
    if (!isTransient(error)) throw explain(error);
    if (link.isClientClosed()) throw clientClosedError(error);
    link.moveOn(attempt.coordinator);
    void attempt.abandon();
    if (!(error instanceof TimeoutError)) this.cause = error;
    line.isContended = false;
    line.cause = this.cause ?? error;
    const limit = this.deadline + (failures < link.coordinators.length ? GRACE : 0);
    if (performance.now() >= limit) throw this.failure("no reply from a coordinator");
    await this.#pause(link.retryPause(failures));
  }

  #accept({ claim }: Attempt, reply: Reply, hasBlocked: boolean): Promise<Lease | undefined> {
    const { token, validity } = decodeQuorumGrant(reply.value);
    // The time in the queue must not count against a lease that is never renewed.
    return this.runningLease(
      claim,
      token,
      reply.sent,
      validity,
      hasBlocked && !this.settings.renew,
    );
  }

  async #pause(time: number): Promise<void> {
    this.throwIfCancelled();
    await before(Math.min(performance.now() + time, this.deadline), this.nextWake());
    this.throwIfCancelled();
  }
}
