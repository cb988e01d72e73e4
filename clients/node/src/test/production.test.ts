// Tests of troubles in production, such as blocked event loops, losses that abort the work, and
// Redis clients that lack an internal property.

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, Redis } from "ioredis";
import { createClient, createClientPool, createCluster, createSentinel } from "redis";
import {
  acquire,
  type Client,
  forceRelease,
  inspect,
  type Lock,
  Quorum,
  tryAcquire,
  withLock,
} from "../index.js";
import { MemoryServer } from "../testing/memory-server.js";
import { Clock } from "../transport/clock.js";
import { FakeClock, settle } from "./leases/fakes.js";
import { Server } from "./server.js";

let server: Server;
let redis: Redis;

before(async () => {
  server = await Server.start();
  redis = new Redis(server.port);
});

after(async () => {
  redis.disconnect();
  await server.stop();
});

function afterLoss(key: string, fail: (lock: Lock) => unknown): Promise<unknown> {
  return withLock(redis, key, async (lock) => {
    await redis.del(key);
    await lock.extend(5000).catch(() => {});
    return fail(lock);
  });
}

test("work that the lock's signal aborts fails with lost, however its library says so", async (t) => {
  class CanceledError extends Error {}
  const ways: ((lock: Lock) => unknown)[] = [
    ({ signal }) => sleep(60_000, null, { signal }),
    ({ signal }) => once(redis, "never", { signal }),
    ({ signal }) => Promise.any([sleep(60_000, null, { signal })]),
    ({ signal }) => Promise.reject(new Error("query failed", { cause: signal.reason })),
    () => Promise.reject(new CanceledError()),
  ];
  for (const way of ways) await assert.rejects(afterLoss(t.name, way), { code: "lost" });
});

test("a MemoryServer refuses the guarded write of a holder that has a successor", async (t) => {
  const memory = new MemoryServer(redis);
  const former = await acquire(memory, t.name);
  const [grant] = (await inspect(memory, t.name)).grants;
  assert.ok(grant && (await forceRelease(memory, grant)));
  const successor = await acquire(memory, t.name);
  assert.ok(former.held, "only the server knows of the loss");
  await assert.rejects(former.guard("INCR", ["stale"]), /the server no longer has it/);
  assert.equal(await redis.exists("stale"), 0);
  assert.ok(await successor.release());
});

test("a MemoryServer keeps its locks from a real client for the data", async (t) => {
  const nodeRedis = await createClient({ url: `redis://127.0.0.1:${server.port}` }).connect();
  t.after(() => nodeRedis.destroy());
  for (const memory of [new MemoryServer(redis), new MemoryServer(nodeRedis)]) {
    await withLock(memory, t.name, async (lock) => {
      assert.deepEqual(memory.heldKeys(), [t.name]);
      assert.equal(await redis.exists(t.name), 0);
      assert.equal(await lock.guard("INCRBY", ["sold"], [2]), 2);
      assert.equal(await memory.get("sold"), "2");
    });
    await redis.del("sold");
  }
  assert.throws(() => new MemoryServer({ port: 6379 }), /data must be a Redis client/);
});

test("TLS against a plain port is named", async (t) => {
  const url = `rediss://127.0.0.1:${server.port}`;
  const ioredis = new Redis(url).on("error", () => {});
  const nodeRedis = createClient({ url }).on("error", () => {});
  nodeRedis.connect().catch(() => {});
  t.after(() => {
    ioredis.disconnect();
    nodeRedis.destroy();
  });
  const clients = [ioredis, nodeRedis].flatMap((client) => [client, new Quorum([client])]);
  const calls = clients.flatMap((client) => [tryAcquire(client, "k"), inspect(client, "k")]);
  // Sometimes the server answers the handshake as if it were a command, which gives an SSL error.
  await Promise.all(calls.map((call) => assert.rejects(call, /TLS|SSL/)));
});

test("other errors of the work stay its own", async (t) => {
  const own = new RangeError("out of stock");
  await assert.rejects(
    afterLoss(t.name, () => Promise.reject(own)),
    own,
  );
  const aborted = () => sleep(60_000, null, { signal: AbortSignal.abort() });
  await assert.rejects(withLock(redis, t.name, aborted), { name: "AbortError" });
});

test("an attempt's time limit does not count a blocked event loop", async () => {
  const clock = new FakeClock();
  let isOver = false;
  clock.attempt(new Promise(() => {}), 2000).catch(() => {
    isOver = true;
  });
  clock.time += 60_000;
  await clock.pass(clock.time + 1700);
  assert(!isOver);
  await clock.pass(clock.time + 100);
  await settle();
  assert(isOver);
});

test("a reply that came during a blocked event loop goes before the deadline", async () => {
  const clock = new Clock();
  await redis.ping();
  const reply = clock.before(clock.now() + 1, redis.ping());
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
  assert.equal(await reply, "PONG");
});

test("a quiet time that turns tries away is logged once", async (t) => {
  const quiet = await Server.start("--lock.max-ttl", "600000");
  const client = new Redis(quiet.port);
  t.after(() => {
    client.disconnect();
    return quiet.stop();
  });
  const logged: unknown[] = [];
  process.on("warning", ({ message }) =>
    logged.push(/"(.*)" is free but .*QUIET/.exec(message)?.[1]),
  );
  assert.equal(await tryAcquire(client, "first"), null);
  assert.equal(await tryAcquire(client, "second"), null);
  await assert.rejects(tryAcquire(client, "job", { holdAtLeast: 1000 }), /QUIET/);
  assert.deepEqual(logged, ["first"]);
});

/** Hides one property of a client, to simulate a library version that has removed it. */
function without(client: object, name: string): Client {
  return new Proxy(client, {
    has: (target, key) => key !== name && key in target,
    get: (target, key) => (key === name ? undefined : Reflect.get(target, key)),
  }) as Client;
}

test("a library that lacks a name on which the key or the primary depends is refused", async () => {
  await redis.ping();
  const cluster = () => createCluster({ rootNodes: [] });
  const sentinel = () => createSentinel({ name: "main", sentinelRootNodes: [] });
  for (const [client, name] of [
    [redis, "condition"],
    [new Cluster([{ port: server.port }], { lazyConnect: true }), "slots"],
    [createClient(), "_keyPrefix"],
    [createClientPool(), "_keyPrefix"],
    [cluster(), "_keyPrefix"],
    [cluster(), "_options"],
    [sentinel(), "_keyPrefix"],
    [sentinel(), "_execute"],
  ] as const) {
    const error = new RegExp(`not supported: without its ${name}`);
    await assert.rejects(acquire(without(client, name), "k", { wait: 0 }), error);
  }
});
