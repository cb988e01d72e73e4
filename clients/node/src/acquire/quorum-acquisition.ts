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
import { Acquisition } from "./acquisition.js";
import { Attempt } from "./quorum-attempt.js";

/** How many abandoned attempts a call tracks. Older ones are only released in the background. */
const REMEMBERED_ATTEMPTS = 8;

/**
 * One call's wait for a lock on a quorum. It waits in this process's queue for the key first, and
 * then at a coordinator.
 */
export class QuorumAcquisition extends Acquisition<QuorumSession> {
  #attempt: Attempt | undefined;
  /** This call's most recent failed attempts, which the nodes may have granted nevertheless. */
  #abandoned: Attempt[] = [];

  protected async obtain(): Promise<Lease> {
    const { key, wait, mode } = this.settings;
    if (mode.includes("LIMIT")) {
      throw new TypeError("a quorum cannot keep a limit: two majorities can each see room");
    }
    if (wait === 0) return this.#ask(new LocalQueue(this.clock));
    const { queues } = this.session;
    const queue = queues.getOrInsertComputed(key, () => new LocalQueue(this.clock));
    const waiter = () => this.wake?.();
    queue.join(waiter);
    try {
      while (queue.head !== waiter && this.clock.now() < this.deadline) {
        await this.#pause(this.deadline);
      }
      if (queue.head !== waiter) {
        if (queue.cause) throw queue.cause;
        // Report "busy" only if a coordinator has said so. Otherwise this caller asks once itself.
        if (queue.isContended) throw this.busy();
      }
      return await this.#ask(queue);
    } catch (error) {
      // Give up before leaving the queue. That closes the blocked connection, which the next waiter
      // must not inherit.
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
    for (let failures = 0; ;) {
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
      if (isBusy && this.#abandoned.length > 0) {
        await this.#releaseAbandoned();
        continue;
      }
      queue.isContended ||= isBusy;
      const lease = isBusy ? undefined : await this.#accept(attempt, reply, blocks);
      if (lease) return lease;
      this.#abandon(attempt);
      if (this.clock.now() >= this.deadline) throw isBusy ? this.busy() : this.tooSlow();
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

  /**
   * Returns the timeout for one attempt. The remaining time is split among the coordinators not yet
   * tried, so that a silent one cannot use it all.
   */
  #shareOfTime(failures: number): number {
    const count = this.session.coordinators.length;
    return (this.end - this.clock.now()) / (count - (failures % count));
  }

  #abandon(attempt: Attempt): void {
    void attempt.abandon();
    if (attempt.mayHold)
      this.#abandoned = [...this.#abandoned, attempt].slice(-REMEMBERED_ATTEMPTS);
  }

  /**
   * Releases this call's abandoned attempts again, before "busy" is believed. One of them may be
   * the holder, if its first release reached the nodes before its request did.
   */
  async #releaseAbandoned(): Promise<void> {
    const releases = Promise.all(this.#abandoned.map((attempt) => attempt.release()));
    const until = Math.min(this.clock.now() + ATTEMPT_TIMEOUT, this.end);
    const replies = await this.clock.before(until, Promise.race([releases, this.nextWake()]));
    this.throwIfCancelled();
    if (Array.isArray(replies)) {
      const refusal = replies.find((reply) => reply?.error);
      if (refusal && this.session.isClientClosed()) throw clientClosedError(refusal.error);
      if (refusal) throw explain(refusal.error);
      this.#abandoned = this.#abandoned.filter((_, index) => !replies[index]);
    }
    if (this.clock.now() >= this.end) throw this.failure("no reply from a coordinator");
  }

  /**
   * Handles a failed attempt: pauses before the next one, or throws if the error is final or the
   * time is up.
   */
  async #recover(
    queue: LocalQueue,
    attempt: Attempt,
    error: unknown,
    failures: number,
  ): Promise<void> {
    const { session } = this;
    if (!cannotServe(error)) throw explain(error);
    if (session.isClientClosed()) throw clientClosedError(error);
    this.#abandon(attempt);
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
    // Restart a fixed lease after a blocking request, so that the time spent waiting does not
    // shorten it.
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
