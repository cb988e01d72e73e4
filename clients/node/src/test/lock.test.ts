import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { Redis as Redis5 } from "ioredis-5";
import { createClient } from "redis";
import { createClient as createClient5 } from "redis-5";
import { acquire, type IoRedis, LockError, type NodeRedis } from "../index.js";
import { Server } from "./server.js";
import { until } from "./until.js";

const KEY = "order:17";
const has = (code: LockError["code"]) => (error: unknown) =>
  error instanceof LockError && error.code === code;

let server: Server;
/** Sees what the server sees. */
let operator: Redis;

before(async () => {
  server = await Server.start();
  operator = new Redis(server.port);
});

after(async () => {
  operator.disconnect();
  await server.stop();
});

const libraries: Record<string, () => Promise<{ client: IoRedis | NodeRedis; quit(): unknown }>> = {
  async "ioredis 6"() {
    const client = new Redis(server.port);
    return { client, quit: () => client.quit() };
  },
  async "ioredis 5"() {
    const client = new Redis5(server.port);
    return { client, quit: () => client.quit() };
  },
  async "node-redis 6"() {
    const client = await createClient({ socket: { port: server.port } }).connect();
    return { client, quit: () => client.close() };
  },
  async "node-redis 5"() {
    const client = await createClient5({ socket: { port: server.port } }).connect();
    return { client, quit: () => client.close() };
  },
};

/** How many connections there are besides that of the operator. */
async function connections(): Promise<number> {
  return ((await operator.client("LIST")) as string).trim().split("\n").length - 1;
}

for (const [library, open] of Object.entries(libraries)) {
  describe(library, () => {
    let client: IoRedis | NodeRedis;
    let quit: () => unknown;

    before(async () => ({ client, quit } = await open()));
    after(() => quit());

    test("a block holds the lock until its end", async () => {
      {
        await using lock = await acquire(client, KEY);
        assert.equal(await operator.call("LOCK.GUARD", KEY, lock.token, "EXISTS", KEY), 1);
      }
      assert.equal(await operator.exists(KEY), 0);
    });

    test("a block whose lock was lost throws, and its signal tells why", async () => {
      const work = async () => {
        await using lock = await acquire(client, KEY, { ttl: 300 });
        await operator.del(KEY);
        if (!lock.signal.aborted) await once(lock.signal, "abort");
        assert(has("lost")(lock.signal.reason));
      };
      await assert.rejects(work, has("lost"));
    });

    test("a lock that is kept is renewed", async () => {
      await using lock = await acquire(client, KEY, { ttl: 1000 });
      const granted = await operator.pexpiretime(KEY);
      await until("the lease ends later", async () => (await operator.pexpiretime(KEY)) > granted);
      assert(!lock.signal.aborted);
    });

    test("many wait with one signal, over one connection more, until it is cancelled", async () => {
      const warnings: Error[] = [];
      process.on("warning", (warning) => warnings.push(warning));
      const cancellation = new AbortController();
      const before = await connections();
      const lock = await acquire(client, KEY);
      const waits = Array.from({ length: 50 }, () =>
        acquire(client, KEY, { signal: cancellation.signal }),
      );
      const queue = async () =>
        ((await operator.call("LOCK.QUEUE", KEY, "COUNT", 99)) as unknown[]).length;
      await until("all wait", async () => (await queue()) === 50);
      assert((await connections()) <= before + 1);

      const reason = new Error("the user left");
      cancellation.abort(reason);
      for (const wait of waits) await assert.rejects(wait, reason);
      await until("nobody waits", async () => (await queue()) === 0);
      assert(await lock.release());
      assert.deepEqual(warnings, []);
    });
  });
}

test("bad input is refused by name", async () => {
  const bad: [unknown, unknown, object, RegExp][] = [
    [{}, KEY, {}, /^TypeError: client /],
    [operator, 17, {}, /^TypeError: key /],
    [operator, KEY, { ttl: 0 }, /^RangeError: ttl /],
    [operator, KEY, { ttl: 2 ** 31 }, /^RangeError: ttl /],
    [operator, KEY, { keep: 0.5 }, /^RangeError: keep /],
    [operator, KEY, { wait: -1 }, /^RangeError: wait /],
    [operator, KEY, { owner: "" }, /owner must be/],
    [operator, KEY, { owner: 17 }, /^TypeError: owner /],
    [operator, KEY, { shared: true, limit: 2 }, /SHARED and LIMIT can't be given together/],
  ];
  for (const [client, key, options, error] of bad) {
    await assert.rejects(acquire(client as IoRedis, key as string, options), error);
  }
});

test("who uses a closed client is told so, even if nothing else keeps the process alive", async () => {
  const program = `
    import { Redis } from "ioredis";
    import { createClient } from "redis";
    import { acquire } from "redis-lock-client";
    const tell = (error) => console.log(error.message);
    await acquire(createClient(), "k").catch(tell);
    const redis = new Redis(${server.port});
    const lock = await acquire(redis, "k");
    await redis.quit();
    await lock.release().catch(tell);`;
  const words = ["--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, words);
  assert.equal(stdout, "The client is closed\nConnection is closed.\n");
});
