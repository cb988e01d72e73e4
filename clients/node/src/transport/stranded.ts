import { cannotServe, type Holder, type Reply } from "../protocol/protocol.js";
import {
  DURATION,
  type Entry,
  isWanted,
  MAX_ATTEMPTS,
  MIN_PAUSE,
  pause,
  release,
} from "./abandoned.js";
import type { Session } from "./session.js";

/**
 * Releases the quorum attempts that failed with NOQUORUM.
 *
 * The coordinator may have lost contact with the nodes after they voted, and then cannot undo their
 * votes. During an outage every attempt fails that way. To limit the load, only one release is in
 * flight at a time, and each failure is followed by a pause.
 */
export class StrandedVotes {
  readonly #entries: Entry[] = [];
  #isRunning = false;

  constructor(private readonly session: Session) {}

  /**
   * Adds an attempt, unless the list is full. Older entries are kept, because the attempts at the
   * start of an outage are the ones that reached the nodes.
   */
  add(holder: Holder): void {
    if (this.#entries.length === MAX_ATTEMPTS) return;
    this.#entries.push({ holder, end: this.session.clock.now() + Math.min(holder.ttl, DURATION) });
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    const { session } = this;
    this.#isRunning = true;
    for (let entry = this.#entries[0]; entry; entry = this.#entries[0]) {
      const hasFailed = isWanted(session, entry) && !isFinal(await release(session, entry.holder));
      this.#entries.shift();
      if (!hasFailed) continue;
      // Move the entry to the back, so that a failure that concerns only its key blocks no others.
      this.#entries.push(entry);
      await pause(session, MIN_PAUSE);
    }
    this.#isRunning = false;
  }
}

function isFinal(reply: Reply | undefined): boolean {
  return reply !== undefined && !(reply.error && cannotServe(reply.error));
}
