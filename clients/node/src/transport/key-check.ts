import { messageOf, warn } from "../protocol/errors.js";
import { isBlockedForEver } from "../protocol/info.js";
import type { Holder } from "../protocol/protocol.js";
import { Request } from "./request.js";
import type { Session } from "./session.js";

/** How long a call waits in the queue before its key is checked. */
export const CHECK_DELAY = 2000;
const MAX_KEYS = 100;
const FORGET_INTERVAL = 60_000;

/**
 * Warns if a call waits for a key that never expires, such as a key with the application's data.
 */
export class KeyCheck {
  readonly #warned = new Set<string>();
  #checked = new Set<string>();
  #forgetAt = -Infinity;
  #isRefused = false;
  /**
   * The end of the chain of checks. They run one at a time, so that an ACL user who may not run
   * LOCK.INFO causes only one refusal.
   */
  #last = Promise.resolve();

  constructor(private readonly session: Session) {}

  start(holder: Holder): void {
    const now = this.session.clock.now();
    if (now >= this.#forgetAt) {
      this.#checked = new Set(this.#warned);
      this.#forgetAt = now + FORGET_INTERVAL;
    }
    if (this.#checked.has(holder.key) || this.#checked.size >= MAX_KEYS) return;
    this.#checked.add(holder.key);
    this.#last = this.#last.then(() => this.#check(holder, now + FORGET_INTERVAL));
  }

  async #check(holder: Holder, expires: number): Promise<void> {
    if (this.#isRefused || this.session.isClosed || this.#warned.has(holder.key)) return;
    const reply = await this.session.send(new Request(holder.info(), "acquire", expires, "single"));
    if (reply?.error) {
      this.#isRefused = /^(NOPERM|ERR unknown command)/.test(messageOf(reply.error));
    } else if (isBlockedForEver(reply?.value)) {
      this.#warned.add(holder.key);
      warn(
        `lock ${JSON.stringify(holder.name)} is blocked by a key that never expires, still waiting: ` +
          "the key holds data or another library's lock; if it is data, give the lock a different name",
      );
    }
  }
}
