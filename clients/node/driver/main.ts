// Drives the package for the conformance suite, as clients/conformance/README.md describes.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import {
  acquire,
  acquireAll,
  type Client,
  close,
  forceRelease,
  inspect,
  type Lock,
  LockError,
  type LockEvent,
  type LockInfo,
  type MultiLock,
  Quorum,
  resume,
  tryAcquire,
  tryAcquireAll,
  withLock,
} from "redis-lock-client";
import { MemoryServer } from "redis-lock-client/testing";
import { type Application, type Connect, connect, load } from "./application.js";
import { type Churn, churn } from "./churn.js";
import { type Behaviour, type Observer, observe } from "./listeners.js";
import { assertTraced, startTracing } from "./tracing.js";

/** The fields of all requests. Each operation reads its own. */
interface Request extends Omit<Connect, "kind">, Churn {
  kind: Connect["kind"] | "memory";
  id: number;
  op: keyof typeof operations;
  key: string;
  keys: string[];
  ttl: number;
  failover_timeout?: number;
  wait: number | null;
  keep: number | null;
  shared: boolean;
  limit: number;
  permits: number;
  acquire: number;
  lock: number;
  locks: number;
  block: number;
  workers: number;
  rounds: number;
  does: Churn["does"] & Behaviour;
  count: number;
  channel: string;
  setting: string;
  ports?: number[];
  try: boolean;
  renew: boolean;
  hold_at_least: number;
  hold_at_most: number;
  handle: string;
  command: string;
  args: string[];
  inspected: number;
  work: number;
  fail: boolean;
  reachable: boolean;
  listener: number;
}

const OK = { ok: true };
const CANCELLED = new Error("cancelled");

let isTraced = false;
let applications: Application[] = [];
let application: Application;
let client: Client | Quorum;
const inspections = new Map<number, LockInfo>();
const waits = new Map<number, AbortController>();
const locks = new Map<number, Lock | MultiLock>();
/**
 * The locks that were released or exported. Their signals never abort after that, so `held` must
 * not consult them.
 */
const ended = new WeakSet<Lock | MultiLock>();
const observers = new Map<number, Observer>();
const batches = new Map<number, Lock[]>();

const operations = {
  async connect(request: Request) {
    const { kind } = request;
    if (kind === "memory") {
      client = new MemoryServer();
      return OK;
    }
    if (request.client.endsWith("-traced") && !isTraced) {
      startTracing(load);
      isTraced = true;
    }
    const each = request.ports?.map((port) => ({ ...request, port, kind: "standalone" as const }));
    applications = await Promise.all((each ?? [{ ...request, kind }]).map(connect));
    application = applications[0] as Application;
    client = each ? new Quorum(applications.map(({ client }) => client)) : application.client;
    return OK;
  },

  async acquire(request: Request) {
    const { id, key, ttl, wait, keep, shared, limit, renew, hold_at_least: holdAtLeast } = request;
    const cancellation = new AbortController();
    waits.set(id, cancellation);
    const { signal } = cancellation;
    const times = { ttl, wait: wait ?? Infinity, keep, failoverTimeout: request.failover_timeout };
    const given = Object.fromEntries(Object.entries(times).filter(([, time]) => time !== null));
    const options = {
      ...given,
      shared,
      limit,
      permits: request.permits,
      renew,
      holdAtLeast,
      holdAtMost: request.hold_at_most,
      signal,
    };
    if (request.keys) {
      const all = await (request.try ? tryAcquireAll : acquireAll)(client, request.keys, options);
      if (all) locks.set(id, all);
      return { tokens: all && Object.fromEntries(all.tokens) };
    }
    const lock = await (request.try ? tryAcquire : acquire)(client, key, options);
    if (isTraced) assertTraced();
    return remember(id, lock);
  },

  async extend(request: Request) {
    await singleLockOf(request).extend(request.ttl);
    return OK;
  },

  async export(request: Request) {
    const handle = await singleLockOf(request).export();
    ended.add(lockOf(request));
    return { handle };
  },

  async resume({ id, handle }: Request) {
    return remember(id, await resume(client, handle));
  },

  async reenter(request: Request) {
    return remember(request.id, singleLockOf(request).reenter());
  },

  async guard(request: Request) {
    return {
      reply: await singleLockOf(request).guard(request.command, request.keys, request.args),
    };
  },

  async inspect({ id, key }: Request) {
    const info = await inspect(client, key);
    inspections.set(id, info);
    const grants = info.grants.map(({ owner, token, ttl }) => ({ owner, token, ttl }));
    const permits = info.grants.map((grant) => grant.permits);
    return { locked: info.locked, waiters: info.waiters, grants, permits };
  },

  async force_release({ inspected }: Request) {
    const grant = inspections.get(inspected)?.grants[0];
    if (!grant) throw new Error(`inspection ${inspected} has no grant`);
    return { released: await forceRelease(client, grant) };
  },

  async run({ key, ttl, wait, work, fail }: Request) {
    const doWork = async ({ signal }: Lock) => {
      await sleep(work, null, { signal });
      if (fail) throw new Error("work failed");
      return 42;
    };
    return { result: await withLock(client, key, doWork, { ttl, wait: wait ?? Infinity }) };
  },

  async cancel(request: Request) {
    waits.get(request.acquire)?.abort(CANCELLED);
    return OK;
  },

  async release(request: Request) {
    ended.add(lockOf(request));
    return { held: await lockOf(request).release() };
  },

  /** Nothing cancels a release, so this only stops waiting for it. */
  async cancel_release(request: Request) {
    ended.add(lockOf(request));
    void lockOf(request).release();
    await sleep(request.ms);
    return OK;
  },

  async lost(request: Request) {
    const { signal } = lockOf(request);
    if (!signal.aborted) await once(signal, "abort");
    return { lost: true };
  },

  async held(request: Request) {
    const lock = lockOf(request);
    const { signal } = lock;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, request.block);
    return { held: (!ended.has(lock) && !signal.aborted) || lock.held };
  },

  async contend({ key, workers, rounds }: Request) {
    const result = { entered: 0, most_inside: 0 };
    let inside = 0;
    const work = async () => {
      for (let round = 0; round < rounds; round++) {
        await using _lock = await acquire(client, key);
        result.entered++;
        result.most_inside = Math.max(result.most_inside, ++inside);
        await sleep(5);
        inside--;
      }
    };
    await Promise.all(Array.from({ length: workers }, work));
    return result;
  },

  async churn(request: Request) {
    return { rounds: await churn(client, request) };
  },

  async nest({ keys, wait }: Request) {
    const options = { owner: randomUUID(), wait: wait ?? Infinity };
    const held: Lock[] = [];
    try {
      for (const key of keys) held.unshift(await acquire(client, key, options));
    } finally {
      for (const lock of held) await lock.release();
    }
    return OK;
  },

  async hold_many({ id, prefix, count, ttl }: Request) {
    const held: Lock[] = [];
    for (let n = 0; n < count; n++) held.push(await acquire(client, prefix + n, { ttl }));
    batches.set(id, held);
    return OK;
  },

  async release_many(request: Request) {
    let held = 0;
    for (const lock of batches.get(request.locks) ?? []) held += Number(await lock.release());
    return { held };
  },

  async get({ key }: Request) {
    await application.get(key);
    return OK;
  },

  async blpop({ key }: Request) {
    await application.blpop(key);
    return OK;
  },

  listen({ channel }: Request) {
    return new Promise<object>((resolve, reject) => {
      application.listen(channel, (message) => resolve({ message })).catch(reject);
    });
  },

  async misconfigure({ setting }: Request) {
    await acquire(client, "k", { [setting]: "soon" });
    return OK;
  },

  async occupy({ key }: Request) {
    memoryServer().occupy(key);
    return OK;
  },

  async revoke({ key, listener }: Request) {
    memoryServer().revoke(key);
    return eventsOrOk(listener);
  },

  async set_reachable({ reachable }: Request) {
    memoryServer().setReachable(reachable);
    return OK;
  },

  async held_keys() {
    return { keys: memoryServer().heldKeys() };
  },

  async observe({ id, does, ms }: Request) {
    const takeLock = () => withLock(client, "listener", () => {});
    observers.set(id, observe(does, ms, takeLock));
    return OK;
  },

  async events({ listener }: Request) {
    return eventsOrOk(listener);
  },

  async unobserve({ listener }: Request) {
    observers.get(listener)?.remove();
    return OK;
  },

  async close(request?: Request) {
    await close(client);
    return eventsOrOk(request?.listener);
  },

  async disconnect() {
    for (const each of applications) await each.disconnect();
    return OK;
  },
};

function remember(id: number, lock: Lock | null): object {
  if (lock) locks.set(id, lock);
  return { token: lock?.token ?? null };
}

function lockOf(request: Request): Lock | MultiLock {
  const lock = locks.get(request.lock);
  if (!lock) throw new Error(`there is no lock ${request.lock}`);
  return lock;
}

function singleLockOf(request: Request): Lock {
  const lock = lockOf(request);
  if ("tokens" in lock) throw new Error(`a lock of several keys has no ${request.op}`);
  return lock;
}

function memoryServer(): MemoryServer {
  if (!(client instanceof MemoryServer)) throw new Error("the client is no MemoryServer");
  return client;
}

function textOf(error: unknown): string {
  return error instanceof Error && error.cause ? `${error}: ${textOf(error.cause)}` : `${error}`;
}

function eventsOrOk(listener: number | undefined): object {
  return listener === undefined ? OK : { events: observers.get(listener)?.events.map(describe) };
}

function describe(event: LockEvent): object {
  const { type, key, duration, token = null, outcome } = event;
  const cause = event.type === "hold" ? event.cause : event.error && textOf(event.error);
  return { event: type, key, ms: duration, token, outcome, cause: cause ?? null };
}

function failure(error: unknown): object {
  if (error === CANCELLED) return { error: "cancelled" };
  return { error: error instanceof LockError ? error.code : "other", text: textOf(error) };
}

async function main(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const request: Request | { op: "exit" } = JSON.parse(line);
    if (request.op === "exit") {
      await operations.close();
      await operations.disconnect();
      // Deno goes on reading a stream that was only destroyed.
      process.stdin.pause().destroy();
      return;
    }
    void operations[request.op](request)
      .catch(failure)
      .then((answer) => console.log(JSON.stringify({ id: request.id, ...answer })));
  }
  process.exit();
}

await main();
