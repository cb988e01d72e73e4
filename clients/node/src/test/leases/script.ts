// Runs one case of the lease table, as clients/conformance/README.md describes.

import assert from "node:assert/strict";
import { acquireIn } from "../../api/acquire.js";
import { acquireAllIn } from "../../api/acquire-all.js";
import { settingsOf } from "../../api/options.js";
import { type AcquireOptions, type Lock, LockError, type MultiLock } from "../../index.js";
import { QuorumSession } from "../../transport/quorum-session.js";
import { ServerSession } from "../../transport/server-session.js";
import { type Answer, FakeClock, matches, ScriptedAdapter, type Sent, settle } from "./fakes.js";

export interface Step extends Answer {
  do: string;
  name?: string;
  from?: string;
  call: string;
  request: string;
  text: string;
  result: string;
  rules: ScriptedAdapter["rules"];
  ms?: number;
  min?: number;
  max?: number;
  ends?: number;
  coordinator?: number;
  cause?: string;
  to?: string;
  held: boolean;
  told?: boolean;
}

export class Script {
  readonly #clock = new FakeClock();
  readonly #adapter: ScriptedAdapter;
  readonly #session: ServerSession | QuorumSession;
  readonly #times = new Map([["start", this.#clock.now()]]);
  readonly #requests = new Map<string, Sent>();
  readonly #results = new Map<string, string>();
  readonly #cancellation = new AbortController();
  #error: unknown;
  #lock!: Lock | MultiLock;
  #isTold = false;
  #isReleased = false;

  constructor(
    private readonly options: AcquireOptions,
    private readonly keys: string[] | undefined,
    coordinators: number,
    refusesSubscriptions: boolean,
    info?: unknown,
  ) {
    this.#adapter = new ScriptedAdapter(this.#clock, refusesSubscriptions, info);
    const adapters = Array.from({ length: coordinators }, (_, n) =>
      this.#adapter.coordinator(n + 1),
    );
    this.#session = coordinators
      ? new QuorumSession(adapters, this.#clock)
      : new ServerSession(() => this.#adapter, this.#clock);
  }

  async run(steps: Step[]): Promise<void> {
    for (const step of steps) {
      if (step.name) this.#times.set(step.name, this.#clock.now());
      await this.#step(step).catch((cause) => {
        throw new Error(`${JSON.stringify(step)}: ${cause.message}`, { cause });
      });
      await settle();
    }
    const leftOver = this.#adapter.untaken.map(({ text }) => text);
    assert.deepEqual(leftOver, []);
  }

  async #step(step: Step): Promise<unknown> {
    const clock = this.#clock;
    const from = (step.from ? this.#times.get(step.from) : clock.now()) ?? assert.fail("no name");
    const time = from + (step.ms ?? 0);
    switch (step.do) {
      case "call":
        return this.#call(step);
      case "request":
        return this.#expect(step, from);
      case "answer":
        return (this.#requests.get(step.to ?? "") ?? assert.fail("no request")).answer(step);
      case "rules":
        this.#adapter.rules = step.rules;
        return;
      case "message":
        return this.#adapter.publish(step.text);
      case "unsubscribe":
        return this.#adapter.subscription?.cut();
      case "pass":
        return clock.pass(time);
      case "jump":
        clock.time = time;
        return;
      case "returned":
        await clock.pass(from + (step.max ?? 10), () => this.#results.has(step.call));
        return this.#assertResult(step);
      case "pending":
        return assert.equal(this.#results.get(step.call), undefined);
      case "held":
        return this.#assertHeld(step.held, step.told);
      case "lost":
        if (step.ms) await clock.pass(time - 3);
        if (step.ms) this.#assertHeld(true, false);
        await clock.pass(time + 2);
        this.#assertHeld(false, true);
        return assert.match(textOf(this.#lock.signal.reason), new RegExp(step.cause ?? "was lost"));
      default:
        assert.fail("unknown step");
    }
  }

  #call({ call, ms = 0 }: Step): void {
    const { signal } = this.#cancellation;
    if (call === "cancel") {
      this.#cancellation.abort();
      return;
    }
    this.#isReleased = call === "release";
    const work = async () => {
      if (call === "release") return (await this.#lock.release()) ? "held" : "lost";
      if (call === "extend") return (this.#lock as Lock).extend(ms).then(() => "ok");
      this.#lock = await this.#acquire(signal);
      this.#lock.signal.addEventListener("abort", () => {
        this.#isTold = true;
      });
      if ("token" in this.#lock) return `${this.#lock.token}`;
      const { tokens } = this.#lock;
      return [...tokens.keys()]
        .sort()
        .map((key) => tokens.get(key))
        .join(" ");
    };
    const failure = (error: unknown) => {
      this.#error = error;
      if (error instanceof LockError) return error.code;
      return error === signal.reason ? "cancelled" : "error";
    };
    this.#results.delete(call);
    void work()
      .catch(failure)
      .then((result) => this.#results.set(call, result));
  }

  #acquire(signal: AbortSignal): Promise<Lock | MultiLock> {
    const { keys, options } = this;
    if (!keys) return acquireIn(this.#session, settingsOf("k", options, Infinity), signal);
    return acquireAllIn(this.#session, keys, { ...options, signal }, Infinity);
  }

  #assertResult({ call, result, cause = "" }: Step): void {
    const seen = `${this.#results.get(call)}: ${textOf(this.#error)}`;
    assert(result.split("|").includes(`${this.#results.get(call)}`), seen);
    assert(textOf(this.#error).includes(cause), seen);
  }

  async #expect(step: Step, from: number): Promise<void> {
    const { request, name, min = 0, max = 10, ends, coordinator } = step;
    const { untaken } = this.#adapter;
    await this.#clock.pass(from + max, () => untaken.length > 0);
    const sent = untaken.shift() ?? assert.fail("nothing was sent");
    const time = sent.time - from;
    const seen = `${sent.text} was sent at ${time}`;
    assert(matches(request, sent.text) && time >= min && time <= max, seen);
    if (coordinator) assert.equal(sent.coordinator, coordinator, seen);
    if (ends) {
      const excess = time + Number(sent.text.split(" ")[3]) - ends;
      assert(excess >= 0 && excess <= 2, seen);
    }
    this.#requests.set("", sent);
    if (!name) return;
    this.#requests.set(name, sent);
    this.#times.set(name, sent.time);
  }

  /**
   * Checks `told` before `held`, because asking whether the lock is held can itself trigger the
   * notice of a loss.
   */
  #assertHeld(held: boolean, told: boolean | undefined): void {
    if (told !== undefined) assert.equal(this.#isTold, told, `told is ${this.#isTold}`);
    // The signal does not abort after a release, so check it only before one.
    if (!this.#isReleased) assert.equal(this.#lock.signal.aborted, !held, `aborted is ${held}`);
    assert.equal(this.#lock.held, held, `held is ${!held}`);
  }
}

function textOf(error: unknown): string {
  return error instanceof Error ? `${error.message} ${textOf(error.cause)}` : "";
}
