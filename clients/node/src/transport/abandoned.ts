import { ATTEMPT_TIMEOUT, type Holder } from "../protocol/protocol.js";
import { Request } from "./request.js";
import type { Session } from "./session.js";

const DURATION = 120_000;
const MAX_ATTEMPTS = 1024;
const BATCH_SIZE = 8;
/** Short, because the abandoned waits for one key are granted in turn and their delays add up. */
const MIN_PAUSE = 500;
const PAUSE_PER_ATTEMPT = 2;

interface Entry {
  readonly holder: Holder;
  readonly end: number;
}

/**
 * Repeats the releases of attempts whose coordinator has failed.
 *
 * A coordinator that returns from a network cut can grant a wait before TCP tells it that the client
 * has disconnected. No reply rules out such a grant, so the releases go on for a fixed time.
 */
export class AbandonedAttempts {
  #entries: Entry[] = [];

  constructor(private readonly session: Session) {}

  /** The owner must be unique to the attempt, since the releases carry no token. */
  add(holder: Holder): void {
    this.#entries.push({ holder, end: this.session.clock.now() + DURATION });
    if (this.#entries.length > MAX_ATTEMPTS) this.#entries.shift();
    if (this.#entries.length === 1) void this.#run();
  }

  async #run(): Promise<void> {
    while (this.#entries.length > 0) {
      await this.#pause(Math.max(MIN_PAUSE, PAUSE_PER_ATTEMPT * this.#entries.length));
      const round = [...this.#entries];
      while (round.length > 0) {
        const batch = round.splice(0, BATCH_SIZE).filter((entry) => this.#isWanted(entry));
        await Promise.all(batch.map(({ holder }) => this.#release(holder)));
        // A connecting socket keeps the process alive, so let it exit between batches.
        await this.#pause(1);
      }
      this.#entries = this.#entries.filter((entry) => this.#isWanted(entry));
    }
  }

  #isWanted({ end }: Entry): boolean {
    const { session } = this;
    return session.clock.now() < end && !session.isClosed && !session.isClientClosed();
  }

  #release(holder: Holder): Promise<unknown> {
    const expires = this.session.clock.now() + ATTEMPT_TIMEOUT;
    const request = new Request(holder.release(null), "release", expires, "single");
    request.isExpendable = true;
    return this.session.send(request);
  }

  /** Unlike `Clock.sleepUntil`, this does not keep the process alive. */
  #pause(delay: number): Promise<void> {
    return new Promise((resolve) => this.session.clock.after(delay, resolve));
  }
}
