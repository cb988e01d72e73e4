import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, before, type TestContext, test } from "node:test";
import { Redis } from "ioredis";
import { createClient, createClientPool } from "redis";
import { slotOf } from "../adapters/cluster.js";
import { acquire, type Client, close, LockError } from "../index.js";
import { Server } from "./server.js";
import { until } from "./until.js";

let server: Server;
let operator: Redis;

before(async () => {
  server = await Server.start();
  operator = new Redis(server.port);
});

after(async () => {
  operator.disconnect();
  await server.stop();
});

function ioredis(t: TestContext, options = {}): Redis {
  const client = new Redis(server.port, options);
  t.after(() => client.disconnect());
  return client;
}

function untilWaiting(key: string, count: number): Promise<void> {
  const queue = () => operator.call("LOCK.QUEUE", key) as Promise<unknown[]>;
  return until(`${count} wait`, async () => (await queue()).length === count);
}

test("a signal from before a blocked event loop tells of the loss, however it is asked", async () => {
  const signalOf = async (key: string) => (await acquire(operator, key, { ttl: 600 })).signal;
  const [a, b, c] = await Promise.all([signalOf("a"), signalOf("b"), signalOf("c")]);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 610);
  assert(a.aborted);
  assert.equal(b.reason.code, "lost");
  assert.throws(() => c.throwIfAborted(), { code: "lost" });
});

test("a free lock is granted although the event loop was blocked beyond the wait", async (t) => {
  const pending = acquire(operator, t.name, { wait: 0 });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200);
  assert(await (await pending).release());
});

test("pipelines and transactions are refused", async () => {
  for (const batch of [operator.pipeline(), operator.multi(), createClient().multi()]) {
    await assert.rejects(acquire(batch as unknown as Client, "k"), /^TypeError: .*pipeline/);
  }
});

test("a text is refused for shared", async () => {
  const shared = "false" as unknown as boolean;
  await assert.rejects(acquire(operator, "k", { shared }), /^TypeError: shared /);
});

test("only an integer is a token", async (t) => {
  for (const reply of ["QUEUED", true, [1], -1, 1.5, undefined]) {
    const client = Object.assign(ioredis(t), { call: async () => reply });
    await assert.rejects(acquire(client, "k"), /unexpected reply/);
  }
});

for (const options of [
  { stringNumbers: true },
  { enableAutoPipelining: true },
  { lazyConnect: true },
  { enableOfflineQueue: false },
]) {
  test(`a lock is handed over with ${JSON.stringify(options)}`, async (t) => {
    const client = ioredis(t, options);
    const first = await acquire(client, t.name);
    const waiting = acquire(client, t.name);
    await untilWaiting(t.name, 1);
    assert(await first.release());
    await using second = await waiting;
    assert(second.token > first.token);
  });
}

test("requests that bypass a blocked connection keep its database and prefix", async (t) => {
  const client = ioredis(t, { keyPrefix: "shop:" });
  await client.select(3);
  client.blpop("nothing", 0).catch(() => {});
  await using _lock = await acquire(client, "k");
  assert.deepEqual(await ioredis(t, { db: 3 }).keys("*"), ["shop:k"]);
});

test("a grant that arrives after its caller has left is released", async (t) => {
  const client = await createClient({ socket: { port: server.port } }).connect();
  t.after(() => client.destroy());
  const blocked = client.blPop("go", 0);
  await assert.rejects(acquire(client, "late", { wait: 0, ttl: 600_000 }), /timeout/);
  await operator.rpush("go", "now");
  await blocked;
  await until("the lock is free", async () => (await client.exists("late")) === 0);
});

test("closing only the Redis client fails its waiters and gives up their places", async (t) => {
  await operator.config("SET", "lock.max-keep", 600_000);
  await using _lock = await acquire(operator, t.name);
  const socket = { port: server.port };
  const [io, single, pool] = [ioredis(t), createClient({ socket }), createClientPool({ socket })];
  await Promise.all([single.connect(), pool.connect()]);
  const failures = [io, single, pool].map((client) =>
    assert.rejects(acquire(client, t.name, { keep: 600_000 }), { code: "closed" }),
  );
  await untilWaiting(t.name, 3);
  await Promise.all([io.quit(), single.close(), pool.close(), ...failures]);
  await untilWaiting(t.name, 0);
});

test("a view of a node-redis client counts as that client", async (t) => {
  const client = await createClient({ socket: { port: server.port } }).connect();
  t.after(() => client.destroy());
  const request = new AbortController();
  const lock = await acquire(client.withAbortSignal(request.signal), t.name);
  request.abort();
  assert(await lock.release());
  await close(client);
  await assert.rejects(acquire(client.withTypeMapping({}), t.name), { code: "closed" });
});

test("the ESM and the CommonJS build act as one package", async (t) => {
  const required = createRequire(import.meta.url)("redis-lock-client");
  assert.notEqual(required.acquire, acquire);
  const client = ioredis(t);
  await required.close(client);
  await assert.rejects(acquire(client, t.name), LockError);
});

test("slots are those of the server", async (t) => {
  const node = await Server.startClusterNode();
  const client = new Redis(node.port);
  t.after(() => {
    client.disconnect();
    return node.stop();
  });
  for (const key of ["", "order:17", "a{b}c", "{}{b}", "a{{b}}", "}a{", "{a\nb}{c}", "订单{é}"]) {
    assert.equal(slotOf(key), await client.cluster("KEYSLOT", key), key);
  }
});
