// A fake clock that the test advances, and a fake Redis client whose replies the test supplies.

import type { Adapter, Connection } from "../../adapters/adapter.js";
import { Clock, type Timer } from "../../transport/clock.js";

export class FakeClock extends Clock {
  time = 1_000_000;
  readonly #timers = new Set<{ due: number; action: () => void }>();

  override now(): number {
    return this.time;
  }

  override after(delay: number, action: () => void): Timer {
    const timer = { due: this.time + Math.max(Math.ceil(delay), 1), action };
    this.#timers.add(timer);
    return { cancel: () => this.#timers.delete(timer) };
  }

  /** Runs timers in their order until `end`, or until the condition holds. */
  async pass(end: number, isDone = () => false): Promise<void> {
    while (!isDone()) {
      const [next] = [...this.#timers].sort((a, b) => a.due - b.due);
      this.time = Math.max(this.time, Math.min(next?.due ?? end, end));
      if (!next || next.due > end) return;
      this.#timers.delete(next);
      next.action();
      await settle();
    }
  }
}

/** Lets promises and the package's own `setImmediate` run. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate);
}

export interface Answer {
  reply?: unknown;
  error?: string;
  broken?: boolean;
}

export interface Sent {
  text: string;
  time: number;
  coordinator: number;
  answer(answer: Answer): void;
}

export class ScriptedAdapter implements Adapter {
  readonly keyPrefix = "";
  readonly bypass = "after-failure";
  readonly untaken: Sent[] = [];
  rules: (Answer & { request: string })[] = [];
  subscription: { listener(message: string): void; cut(): void } | undefined;
  readonly #ids: string[] = [];

  constructor(
    private readonly clock: Clock,
    private readonly refusesSubscriptions: boolean,
    /**
     * A fixed reply to LOCK.INFO. If it is missing, the script answers that command like any other.
     */
    private readonly info?: unknown,
  ) {}

  checkInternals = () => {};
  isClosed = () => false;
  outage = () => undefined;
  serverOf = () => "";
  servers = () => [""];

  /** Returns an adapter for one coordinator of a quorum. All coordinators share this script. */
  coordinator(number: number): Adapter {
    const { keyPrefix, bypass, checkInternals, isClosed, outage, serverOf, servers } = this;
    return {
      ...{ keyPrefix, bypass, checkInternals, isClosed, outage, serverOf, servers },
      send: (command) => this.#send(command, number),
      open: () => this.#open(number),
    };
  }

  send(command: readonly (string | Buffer)[]): Promise<unknown> {
    return this.#send(command, 0);
  }

  open(): Connection {
    return this.#open(0);
  }

  #send(
    command: readonly (string | Buffer)[],
    coordinator: number,
    onBroken = (_: Error) => {},
  ): Promise<unknown> {
    if (command[0] === "PING") return Promise.resolve("PONG");
    if (command[0] === "LOCK.INFO" && this.info) return Promise.resolve(this.info);
    const text = command
      .join(" ")
      .replace(/redis-lock:[0-9a-f]{32}/, "channel")
      .replace(/[0-9a-f]{32}/g, (id) => `id${this.#ids.indexOf(id) + 1 || this.#ids.push(id)}`);
    return new Promise((resolve, reject) => {
      const answer = ({ reply, error, broken }: Answer) => {
        if (broken) onBroken(new Error("Connection is closed."));
        if (broken || error) reject(new Error(error ?? "Connection is closed."));
        else if (reply !== undefined) resolve(reply);
      };
      const rule = this.rules.find(({ request }) => matches(request, text));
      if (rule) answer(rule);
      else this.untaken.push({ text, time: this.clock.now(), coordinator, answer });
    });
  }

  #open(coordinator: number): Connection {
    let onBroken = (_: Error) => {};
    return {
      broken: new Promise((resolve) => {
        onBroken = resolve;
      }),
      send: (command) => this.#send(command, coordinator, onBroken),
      subscribe: async (_channel, listener) => {
        if (this.refusesSubscriptions) throw new Error("NOPERM no permissions to access a channel");
        this.subscription = { listener, cut: () => onBroken(new Error("Connection is closed.")) };
      },
      close() {},
    };
  }

  publish(text: string): void {
    const message = text.replace(/id(\d)/, (_, number) => this.#ids[number - 1] ?? "");
    this.subscription?.listener(message);
  }
}

export function matches(pattern: string, text: string): boolean {
  return new RegExp(`^(?:${pattern})$`).test(text);
}
