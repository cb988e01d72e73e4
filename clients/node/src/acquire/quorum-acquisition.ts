import type { Lease } from "../lease/lease.js";
import { TimeoutError } from "../protocol/errors.js";
import {
  ATTEMPT_TIMEOUT,
  cannotServe,
  decodeQuorumGrant,
  explain,
  type Reply,
  randomId,
} from "../protocol/protocol.js";
import { LocalQueue } from "../transport/local-queue.js";
import type { QuorumSession } from "../transport/quorum-session.js";
import { clientClosedError } from "../transport/session.js";
import { Acquisition, TOO_SLOW } from "./acquisition.js";
import { Attempt } from "./quorum-attempt.js";

/** One call's wait for a lock over a quorum: first in the process's queue, then at a coordinator. */
export class QuorumAcquisition extends Acquisition<QuorumSession> {
  #attempt: Attempt | undefined;
  /** The releases of attempts that got no reply. */
  readonly #undoing: Promise<unknown>[] = [];

  protected async obtain(): Promise<Lease> {
    const { key, wait, mode } = this.settings;
    if (mode.includes("LIMIT")) {
      throw new TypeError("a quorum cannot keep a limit: two majorities can each see room");
    }
    if (wait === 0) return this.#ask(new LocalQueue(this.clock));
    const { queues } = this.session;
    const queue = queues.get(key) ?? new LocalQueue(this.clock);
    const waiter = () => this.wake?.();
    queues.set(key, queue);
    queue.join(waiter);
    try {
      while (queue.head !== waiter && this.clock.now() < this.deadline) {
        await this.#pause(this.deadline);
      }
      if (queue.head !== waiter) {
        if (queue.cause) throw queue.cause;
        // Otherwise no coordinator has said that the lock is busy, and this caller asks for itself.
        if (queue.isContended) throw this.busy();
      }
      return await this.#ask(queue);
    } catch (error) {
      // First, so that the next head does not get a connection that is about to be closed.
      void this.giveUp();
      throw error;
    } finally {
      queue.leave(waiter);
      if (!queue.head) queues.delete(key);
    }
  }

  protected async giveUp(): Promise<void> {
    await this.#attempt?.abandon();
  }

  async #ask(queue: LocalQueue): Promise<Lease> {
    for (let failures = 0; ; ) {
      const blocks = queue.isContended && this.clock.now() < this.deadline;
      const attempt = this.#newAttempt(blocks);
      const reply = await (blocks
        ? attempt.block(queue)
        : attempt.ask(this.#shareOfTime(failures)));
      this.throwIfCancelled();
      if (reply.error) {
        if (!this.lowerTtl(reply.error))
          await this.#recover(queue, attempt, reply.error, ++failures);
        continue;
      }
      failures = 0;
      queue.cause = undefined;
      this.cause = undefined;
      this.session.noteReply();
      const isBusy = reply.value === null;
      if (isBusy && (await this.#waitForOwnReleases())) continue;
      queue.isContended ||= isBusy;
      const lease = isBusy ? undefined : await this.#accept(attempt, reply, blocks);
      if (lease) return lease;
      void attempt.abandon();
      if (this.clock.now() >= this.deadline) throw isBusy ? this.busy() : this.failure(TOO_SLOW);
    }
  }

  #newAttempt(blocks: boolean): Attempt {
    this.throwIfCancelled();
    const { key, owner, mode } = this.settings;
    const left = Math.max(Math.ceil(this.deadline - this.clock.now()), 1);
    const options = blocks ? [...mode, "BLOCK", `${left === Infinity ? 0 : left}`] : mode;
    const holder = this.session.holder(key, `${owner}:${randomId()}`, this.ttl);
    this.#attempt = new Attempt(this.session, holder, options, this.end);
    return this.#attempt;
  }

  /** A silent coordinator has to leave time for those that were not asked yet. */
  #shareOfTime(failures: number): number {
    const count = this.session.coordinators.length;
    return (this.end - this.clock.now()) / (count - (failures % count));
  }

  /** An earlier attempt of this call may be the holder. Resolves to whether to ask again. */
  async #waitForOwnReleases(): Promise<boolean> {
    if (this.#undoing.length === 0) return false;
    const until = Math.min(this.clock.now() + ATTEMPT_TIMEOUT, this.end);
    await this.clock.before(
      until,
      Promise.race([Promise.all(this.#undoing.splice(0)), this.nextWake()]),
    );
    return this.clock.now() < this.end;
  }

  /** Prepares for the next coordinator, or throws. */
  async #recover(
    queue: LocalQueue,
    attempt: Attempt,
    error: unknown,
    failures: number,
  ): Promise<void> {
    const { session } = this;
    if (!cannotServe(error)) throw explain(error);
    if (session.isClientClosed()) throw clientClosedError(error);
    const undone = attempt.abandon();
    if (attempt.mayHold && this.deadline < Infinity) this.#undoing.push(undone);
    if (!(error instanceof TimeoutError)) this.cause = error;
    queue.isContended = false;
    queue.cause = this.cause ?? error;
    const count = session.coordinators.length;
    const usesGrace = failures < count || this.settings.failoverTimeout !== undefined;
    const limit = usesGrace ? this.end : this.deadline;
    if (this.clock.now() >= limit) throw this.failure("no reply from a coordinator");
    if (failures >= count) this.noteFailure(error, failures);
    await this.#pause(Math.min(this.clock.now() + session.retryPause(failures), limit));
  }

  #accept({ holder }: Attempt, reply: Reply, hasBlocked: boolean): Promise<Lease | undefined> {
    const { token, validity } = decodeQuorumGrant(reply.value);
    // The time in the queue must not count against a lease that is never renewed.
    return this.runningLease(
      holder,
      token,
      reply.sent,
      validity,
      hasBlocked && !this.settings.renew,
    );
  }

  async #pause(until: number): Promise<void> {
    this.throwIfCancelled();
    await this.clock.before(until, this.nextWake());
    this.throwIfCancelled();
  }
}
