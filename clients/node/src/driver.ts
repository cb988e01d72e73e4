// Drives the package for the conformance suite, as clients/conformance/README.md describes.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { acquire, close, type Lock, LockError } from "./index.js";
import { type Application, type Connect, connect } from "./test/application.js";

/** The fields of all requests. Each operation reads its own. */
interface Request extends Connect {
  id: number;
  op: keyof typeof operations;
  key: string;
  keys: string[];
  ttl: number;
  wait: number | null;
  keep: number | null;
  shared: boolean;
  limit: number;
  acquire: number;
  lock: number;
  locks: number;
  block: number;
  workers: number;
  rounds: number;
  count: number;
  channel: string;
  setting: string;
}

const OK = { ok: true };
const CANCELLED = new Error("cancelled");

let application: Application;
const waits = new Map<number, AbortController>();
const locks = new Map<number, Lock>();
const batches = new Map<number, Lock[]>();

const operations = {
  async connect(request: Request) {
    application = await connect(request);
    return OK;
  },

  async acquire({ id, key, ttl, wait, keep, shared, limit }: Request) {
    const cancellation = new AbortController();
    waits.set(id, cancellation);
    const { signal } = cancellation;
    const times = { ttl, wait: wait ?? Infinity, ...(keep === null ? {} : { keep }) };
    const lock = await acquire(application.client, key, { ...times, shared, limit, signal });
    locks.set(id, lock);
    return { token: lock.token };
  },

  async cancel(request: Request) {
    waits.get(request.acquire)?.abort(CANCELLED);
    return OK;
  },

  async release(request: Request) {
    return { held: await lockOf(request).release() };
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
    return { held: !signal.aborted || lock.held };
  },

  async contend({ key, workers, rounds }: Request) {
    const result = { entered: 0, most_inside: 0 };
    let inside = 0;
    const work = async () => {
      for (let round = 0; round < rounds; round++) {
        await using _lock = await acquire(application.client, key);
        result.entered++;
        result.most_inside = Math.max(result.most_inside, ++inside);
        await sleep(5);
        inside--;
      }
    };
    await Promise.all(Array.from({ length: workers }, work));
    return result;
  },

  async nest({ keys, wait }: Request) {
    const options = { owner: randomUUID(), wait: wait ?? Infinity };
    const held: Lock[] = [];
    try {
      for (const key of keys) held.unshift(await acquire(application.client, key, options));
    } finally {
      for (const lock of held) await lock.release();
    }
    return OK;
  },

  async hold_many({ id, prefix, count, ttl }: Request) {
    const held: Lock[] = [];
    for (let n = 0; n < count; n++)
      held.push(await acquire(application.client, prefix + n, { ttl }));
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
    await acquire(application.client, "k", { [setting]: "soon" });
    return OK;
  },

  async close() {
    await close(application.client);
    return OK;
  },

  async disconnect() {
    await application.disconnect();
    return OK;
  },
};

function lockOf(request: Request): Lock {
  const lock = locks.get(request.lock);
  if (!lock) throw new Error(`there is no lock ${request.lock}`);
  return lock;
}

function textOf(error: unknown): string {
  return error instanceof Error && error.cause ? `${error}: ${textOf(error.cause)}` : `${error}`;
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
      process.stdin.destroy();
      return;
    }
    void operations[request.op](request)
      .catch(failure)
      .then((answer) => console.log(JSON.stringify({ id: request.id, ...answer })));
  }
  process.exit();
}

await main();
