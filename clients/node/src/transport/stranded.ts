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
 * Releases the attempts that ended in NOQUORUM.
 *
 * Their coordinator may have lost the nodes after they voted, and then cannot undo the votes. In an
 * outage every attempt ends like that, so only one release is in flight, and a failure causes a pause.
 */
export class StrandedVotes {
  readonly #entries: Entry[] = [];
  #isRunning = false;

  constructor(private readonly session: Session) {}

  /** A full list takes no more, since the first attempts of an outage have the votes. */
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
      // The failure may be due to the key, so let the other attempts go first.
      this.#entries.push(entry);
      await pause(session, MIN_PAUSE);
    }
    this.#isRunning = false;
  }
}

function isFinal(reply: Reply | undefined): boolean {
  return reply !== undefined && !(reply.error && cannotServe(reply.error));
}
