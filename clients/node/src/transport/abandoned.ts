import { ATTEMPT_TIMEOUT, type Holder, type Reply } from "../protocol/protocol.js";
import { Request } from "./request.js";
import type { Session } from "./session.js";

export const DURATION = 120_000;
export const MAX_ATTEMPTS = 1024;
const BATCH_SIZE = 8;
/**
 * The shortest pause between rounds of releases. It is short because abandoned waits for one key
 * are granted one after the other, and each blocks the key until the next round.
 */
export const MIN_PAUSE = 500;
const PAUSE_PER_ATTEMPT = 2;

export interface Entry {
  readonly holder: Holder;
  readonly end: number;
}

/**
 * Keeps releasing the quorum attempts whose coordinator has failed.
 *
 * After a network cut, a coordinator can grant a waiting request before it notices that the client
 * has disconnected. No reply rules that out, so the releases are repeated for a fixed time.
 */
export class AbandonedAttempts {
  #entries: Entry[] = [];

  constructor(private readonly session: Session) {}

  /** Adds an attempt. Its owner must be unique to it, because the releases carry no token. */
  add(holder: Holder): void {
    this.#entries.push({ holder, end: this.session.clock.now() + DURATION });
    if (this.#entries.length > MAX_ATTEMPTS) this.#entries.shift();
    if (this.#entries.length === 1) void this.#run();
  }

  async #run(): Promise<void> {
    const { session } = this;
    while (this.#entries.length > 0) {
      await pause(session, Math.max(MIN_PAUSE, PAUSE_PER_ATTEMPT * this.#entries.length));
      const round = [...this.#entries];
      while (round.length > 0) {
        const batch = round.splice(0, BATCH_SIZE).filter((entry) => isWanted(session, entry));
        await Promise.all(batch.map(({ holder }) => release(session, holder)));
        // Pause between batches, so that the process can exit. A connecting socket would keep it
        // alive.
        await pause(session, 1);
      }
      this.#entries = this.#entries.filter((entry) => isWanted(session, entry));
    }
  }
}

export function isWanted(session: Session, { end }: Entry): boolean {
  return session.clock.now() < end && !session.isClosed && !session.isClientClosed();
}

/** Sends one release without retries. Closing the session may abort it. */
export function release(session: Session, holder: Holder): Promise<Reply | undefined> {
  const expires = session.clock.now() + ATTEMPT_TIMEOUT;
  const request = new Request(holder.release(null), "release", expires, "single");
  request.isExpendable = true;
  return session.send(request);
}

/** Waits for `delay` ms. Unlike `Clock.sleepUntil`, it does not keep the process alive. */
export function pause(session: Session, delay: number): Promise<void> {
  return new Promise((resolve) => session.clock.after(delay, resolve));
}
