import { type Adapter, type Connection, PRIMARY } from "../adapters/adapter.js";
import { pickRandom } from "../adapters/cluster.js";
import { messageOf, warn } from "../protocol/errors.js";
import {
  backoff,
  codeOf,
  GRANT_SUFFIX,
  isTransient,
  MAX_BACKOFF,
  REFUSED_SUBSCRIPTION,
  randomId,
  SUBSCRIBER_IDLE,
} from "../protocol/protocol.js";
import type { Clock, Timer } from "./clock.js";

/** How often a PING tests the subscriber's connection while calls are waiting. */
const PING_INTERVAL = 3000;

/**
 * Called with a waiter's notification. It is called without a message if the waiter must ask again,
 * because notifications may have been lost or the channel has changed.
 */
type Listener = (message?: string) => void;

/**
 * The session's Pub/Sub subscription. It passes each notification to the waiter whose id it
 * carries.
 */
export class Subscriber {
  /** Whether the last attempt to subscribe failed, so that waiters have to poll. */
  isRefused = false;
  readonly #name = `redis-lock:${randomId()}`;
  readonly #listeners = new Map<string, Listener>();
  #connection: Connection | undefined;
  /** The timer for the next attempt to subscribe or, while subscribed, for the pings. */
  #timer: Timer | undefined;
  #subscribedAt: number | undefined;
  #lastUsed = 0;
  #retryAt = 0;
  #failures = 0;

  constructor(
    private readonly adapter: Adapter,
    private readonly clock: Clock,
  ) {}

  /**
   * The channel to pass to NOTIFY. Its suffix asks the server to put the grant into the message,
   * which needs a working subscription. So the suffix is left out while subscribing fails.
   */
  get channel(): string {
    return this.isRefused ? this.#name : this.#name + GRANT_SUFFIX;
  }

  get isRunning(): boolean {
    return this.#timer !== undefined || this.#connection !== undefined;
  }

  add(id: string, listener: Listener): void {
    this.#listeners.set(id, listener);
    if (!this.isRunning) this.#start();
  }

  remove(id: string): void {
    if (this.#listeners.size > 0 && this.#listeners.delete(id)) this.#lastUsed = this.clock.now();
  }

  /** Subscribes again, because the primary may have changed. */
  move(): void {
    if (this.#subscribedAt !== undefined) this.#fail(this.#connection, undefined);
  }

  stopIfIdle(): void {
    const isIdle = this.clock.now() > this.#lastUsed + SUBSCRIBER_IDLE;
    if (this.#listeners.size === 0 && isIdle) this.stop();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#connection?.close();
    this.#connection = undefined;
    this.#timer = undefined;
    this.#subscribedAt = undefined;
  }

  #start(): void {
    const pause = this.#retryAt - this.clock.now();
    if (pause > 0) this.#timer = this.clock.after(pause, () => this.#subscribe());
    else void this.#subscribe();
  }

  async #subscribe(): Promise<void> {
    if (this.#listeners.size === 0 || this.adapter.isClosed()) return this.stop();
    let connection: Connection | undefined;
    try {
      // Any node will do, because a cluster delivers each message to all of its nodes.
      connection = this.adapter.open(pickRandom(this.adapter.servers()) ?? PRIMARY);
      this.#connection = connection;
      const channel = this.#name + GRANT_SUFFIX;
      await this.clock.attempt(connection.subscribe(channel, (message) => this.#deliver(message)));
      if (connection !== this.#connection) return;
      this.#subscribedAt = this.clock.now();
      this.isRefused = false;
      this.#timer = this.clock.every(PING_INTERVAL, () => this.#ping());
      for (const listener of this.#listeners.values()) listener();
      this.#fail(connection, await connection.broken);
    } catch (error) {
      this.#fail(connection, error);
    }
  }

  #deliver(message: string): void {
    const [id = ""] = message.split(" ", 1);
    this.#listeners.get(id)?.(message);
  }

  #ping(): void {
    const connection = this.#connection;
    if (!connection || this.#listeners.size === 0) return;
    this.clock.attempt(connection.send(["PING"])).catch((error) => {
      // An error reply shows that the connection is alive, so only other failures count.
      if (codeOf(error) === undefined) this.#fail(connection, error);
    });
  }

  #fail(connection: Connection | undefined, error: unknown): void {
    if (connection !== this.#connection) return;
    const now = this.clock.now();
    if (this.#subscribedAt !== undefined) {
      if (now > this.#subscribedAt + MAX_BACKOFF) this.#failures = 0;
    } else if (!this.isRefused) {
      this.isRefused = true;
      for (const listener of this.#listeners.values()) listener();
      warn(`cannot subscribe, falling back to polling: ${messageOf(error)}`);
    }
    this.#failures++;
    this.#retryAt = now + (isTransient(error) ? backoff(this.#failures) : REFUSED_SUBSCRIPTION);
    this.stop();
    this.#start();
  }
}
