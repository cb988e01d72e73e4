// Tests of re-entry, guarded writes, inspection and quorums that the shared scenarios cannot make.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { IncomingMessage, ServerResponse } from "node:http";
import { type AddressInfo, connect, createServer, Socket } from "node:net";
import { Readable } from "node:stream";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { createClient, RESP_TYPES } from "redis";
import { defer, lastValueFrom } from "rxjs";
import {
  acquire,
  forceRelease,
  inspect,
  Quorum,
  tryAcquire,
  withLock,
  withLockAll,
} from "../index.js";
import { MODULE, Server } from "./server.js";
import { until } from "./until.js";

let server: Server;
let redis: Redis;

before(async () => {
  server = await Server.start("--loadmodule", MODULE.replace(/lock\.so$/, "quorum.so"));
  redis = new Redis(server.port);
  await redis.config("SET", "quorum.nodes", `127.0.0.1:${server.port}`);
  await redis.call("LOCK.QUIET", "END");
});

after(async () => {
  redis.disconnect();
  await server.stop();
});

test("the Redlock of the README runs, and the program ends", async () => {
  const cwd = new URL("../../", import.meta.url);
  const readme = await readFile(new URL("README.md", cwd), "utf8");
  const program = /^```js\n(.*?)^```/ms.exec(readme)?.[1]?.replace(/700\d/g, `${server.port}`);
  const args = ["--input-type=module", "--eval", `${program}`];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd, timeout: 60_000 });
  assert.match(stdout, /\d{10}/);
});

test("a released hold counts once, does nothing more, and hears of no loss", async () => {
  const outer = await acquire(redis, "nested");
  const inner = outer.reenter();
  const signals = [outer.signal, inner.signal];
  assert.deepEqual([await inner.release(), await inner.release()], [true, true]);
  assert.equal(await tryAcquire(redis, "nested"), null);
  assert.throws(() => inner.reenter(), { code: "lost" });
  await assert.rejects(inner.guard("INCR", ["n"]), { code: "lost" });
  await redis.del("nested");
  await assert.rejects(outer.extend(10_000), { code: "lost" });
  assert.deepEqual(
    signals.map((signal) => signal.aborted),
    [true, false],
  );
});

test("extensions that are not awaited take effect in order", async () => {
  await using lock = await acquire(redis, "extended", { renew: false });
  await Promise.all([900_000, 100_000, 500_000].map((ttl) => lock.extend(ttl)));
  assert.equal(Math.round((await redis.pttl("extended")) / 100_000), 5);
});

test("a guard writes bytes, in the selected database", async (t) => {
  const client = new Redis(server.port);
  t.after(() => client.disconnect());
  await client.select(2);
  const bytes = Buffer.from([0, 255]);
  await withLock(client, "guarded", (lock) => lock.guard("SET", ["bytes"], [bytes, "EX", 600]));
  assert.deepEqual(await client.getBuffer("bytes"), bytes);
});

test("a guard pairs prefixed keys with their values", async (t) => {
  const client = new Redis(server.port, { keyPrefix: "shop:" });
  t.after(() => client.disconnect());
  await using lock = await acquire(client, "pairs");
  for (const command of ["MSET", "msetnx"]) {
    const keys = [`${command}:a`, `${command}:b`];
    await lock.guard(command, keys, ["x", "y"]);
    await assert.rejects(lock.guard(command, keys), /one value for each key/);
    assert.deepEqual(await client.mget(keys), ["x", "y"]);
  }
});

test("inspect reads replies under a type mapping", async (t) => {
  const { MAP, BLOB_STRING, NUMBER } = RESP_TYPES;
  const typeMapping = { [MAP]: Map, [BLOB_STRING]: Buffer, [NUMBER]: String };
  const client = createClient({ socket: { port: server.port }, commandOptions: { typeMapping } });
  await client.connect();
  t.after(() => client.destroy());
  const token = await redis.call("LOCK.ACQUIRE", "mapped", "alice", 60_000);
  const [grant] = (await inspect(client, "mapped")).grants;
  assert.deepEqual([grant?.owner, grant?.token], ["alice", token]);
  assert(grant && (await forceRelease(client, grant)));
});

test("bad arguments are named", async () => {
  await using lock = await acquire(redis, "arguments");
  await assert.rejects(lock.guard("SET", "key" as never), /keys must/);
  await assert.rejects(lock.guard("SET", ["key"], [undefined as never]), /args must/);
  await assert.rejects(lock.extend(0), /ttl must/);
  await assert.rejects(acquire(redis, "k", { renew: "false" as never }), /renew must/);
  await assert.rejects(withLock(redis, "k", {} as never), /work must/);
  await assert.rejects(forceRelease(redis, "k" as never), /grant must/);
  assert.throws(() => new Quorum([]), /quorum needs/);
  const prefixed = new Redis(server.port, { keyPrefix: "shop:", lazyConnect: true });
  await assert.rejects(acquire(new Quorum([redis, prefixed]), "k"), /same key prefix/);
});

test("withLock refuses a generator, which would run without the lock", async () => {
  async function* pages() {
    yield 1;
  }
  for (const work of [pages, () => pages()]) {
    await assert.rejects(withLock(redis, "pages", work), /generator/);
  }
  assert.equal(await redis.exists("pages"), 0);
});

test("a node in place of a coordinator names the missing module", async () => {
  const node = await Server.start();
  const client = new Redis(node.port);
  try {
    await assert.rejects(acquire(new Quorum([client]), "k"), /a coordinator needs libredis_quorum/);
  } finally {
    client.disconnect();
    await node.stop();
  }
});

// On a slow link, a needless release and a second request would use up the try's time.
test("a try does not undo a request whose connection was refused", async (t) => {
  const quorumModule = MODULE.replace(/lock\.so$/, "quorum.so");
  const up = await Server.start("--loadmodule", quorumModule, "--quorum.node-timeout", "1500");
  const down = await Server.start();
  await down.stop();
  const healthy = new Redis(up.port);
  const refusing = new Redis(down.port).on("error", () => {});
  t.after(async () => {
    for (const client of [healthy, refusing]) client.disconnect();
    await up.stop();
  });
  await healthy.config("SET", "quorum.nodes", `127.0.0.1:${up.port}`);
  await healthy.call("LOCK.QUIET", "END");
  await acquire(new Quorum([healthy]), "job", { renew: false });
  await healthy.config("RESETSTAT");

  const quorum = new Quorum([refusing, healthy]);
  assert.ok(!(await tryAcquire(quorum, "job", { failoverTimeout: 60_000 })));
  assert.doesNotMatch(await healthy.info("commandstats"), /lock\.qrelease/i);
});

test("a try undoes a request whose connection was reset after the grant", async (t) => {
  const up = await Server.start(
    "--loadmodule",
    MODULE.replace(/lock\.so$/, "quorum.so"),
    "--quorum.node-timeout",
    "1500",
  );
  const relay = createServer((near) => {
    const far = connect(up.port, "127.0.0.1").on("error", () => {});
    let hasAsked = false;
    near.on("error", () => {}).on("close", () => far.destroy());
    near.on("data", (data) => {
      hasAsked ||= /QACQUIRE/i.test(`${data}`);
      far.write(data);
    });
    far.on("data", (data) => (hasAsked ? near.resetAndDestroy() : near.write(data)));
  });
  await new Promise<void>((done) => relay.listen(0, "127.0.0.1", done));
  const healthy = new Redis(up.port, "127.0.0.1");
  const resetting = new Redis((relay.address() as AddressInfo).port, "127.0.0.1").on(
    "error",
    () => {},
  );
  t.after(async () => {
    for (const client of [healthy, resetting]) client.disconnect();
    relay.close();
    await up.stop();
  });
  await healthy.config("SET", "quorum.nodes", `127.0.0.1:${up.port}`);
  await healthy.call("LOCK.QUIET", "END");
  const lock = await tryAcquire(new Quorum([resetting, healthy]), "job", {
    failoverTimeout: 60_000,
  });
  assert.ok(lock, "the try took its own grant for another holder");
  await lock.release();
});

test("an unknown option is refused by name, and no work runs", async () => {
  const work = () => assert.fail("the work ran");
  for (const name of ["retryCount", "holdAtleast"]) {
    const options = { ttl: 60_000, [name]: 0 };
    const error = new RegExp(`^TypeError: unknown option "${name}".*holdAtLeast.*set wait`);
    await assert.rejects(withLock(redis, "option", work, options), error);
    await assert.rejects(withLockAll(redis, ["option"], work, options), error);
    await assert.rejects(tryAcquire(redis, "option", options), error);
  }
  assert.equal(await redis.exists("option"), 0);

  // With the options that the error names, the second of two hosts skips the job.
  const host = () => withLock(redis, "option", () => "ran", { wait: 0, holdAtLeast: 30_000 });
  assert.equal(await host(), "ran");
  await assert.rejects(host(), { code: "busy" });
});

test("work must await an Observable instead of returning it", async () => {
  const isLocked = defer(() => redis.exists("observed"));
  const error = /^TypeError: .*Observable.*lastValueFrom\(observable\)/;
  for (const work of [() => isLocked, async () => isLocked]) {
    await assert.rejects(withLock<unknown>(redis, "observed", work), error);
    await assert.rejects(withLockAll<unknown>(redis, ["observed"], work), error);
  }
  assert.equal(await redis.exists("observed"), 0);
  assert.equal(await withLock(redis, "observed", () => lastValueFrom(isLocked)), 1);
});

test("work may return a response, a stream or a client, which are no Observables", async () => {
  const response = new ServerResponse(new IncomingMessage(new Socket()));
  for (const result of [response.end("ok"), Readable.from(["built"]), redis, null]) {
    assert.equal(await withLock(redis, "result", () => result), result);
  }
});

test("a failed login closes the package's connections, and not the application's", async (t) => {
  const own = await Server.start("--requirepass", "old");
  const ioredis = new Redis(own.port, { password: "old" });
  const nodeRedis = await createClient({ socket: { port: own.port }, password: "old" }).connect();
  t.after(async () => {
    ioredis.disconnect();
    nodeRedis.destroy();
    await own.stop();
  });
  await ioredis.config("SET", "requirepass", "new");
  await ioredis.call("LOCK.ACQUIRE", "k", "other", 600_000);
  for (const client of [ioredis, nodeRedis]) {
    await assert.rejects(acquire(new Quorum([client]), "k"), /WRONGPASS|NOAUTH/);
    assert.equal(await tryAcquire(client, "k", { wait: 200, failoverTimeout: 60_000 }), null);
  }
  await until("only the two clients are connected", async () =>
    /connected_clients:2\r/.test(await ioredis.info("clients")),
  );
  assert.equal(await nodeRedis.ping(), "PONG");
});
