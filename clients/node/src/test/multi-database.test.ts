// node-redis' multi-database client, which switches between independent servers.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, before, type TestContext, test } from "node:test";
import { acquire, type Client, Quorum, tryAcquire } from "../index.js";
import { MODULE, Server } from "./server.js";
import { until } from "./until.js";

// Load node-redis without its types, as JavaScript does. TypeScript does not accept these clients
// for the package's `Client` type.
const {
  createMultiDbClient,
  createMultiDbClientPool,
  createMultiDbCluster,
  createMultiDbSentinel,
} = createRequire(import.meta.url)("redis");

const REFUSAL = /^TypeError: a multi-database client .* has 2.* Quorum/;
const healthCheck = { numProbes: 1 };

let first: Server;
let second: Server;

before(async () => {
  [first, second] = await Promise.all([Server.start(), Server.start()]);
});

after(() => Promise.all([first.stop(), second.stop()]));

const socketOf = ({ port }: Server) => ({ host: "127.0.0.1", port });
const database = (server: Server) => ({ options: { socket: socketOf(server) } });

async function connect(t: TestContext, server: Server) {
  const { client, controller } = createMultiDbClient({
    databases: [database(server)],
    healthCheck,
  });
  await client.connect();
  t.after(() => client.destroy());
  return { client, controller };
}

async function handOver(client: Client | Quorum, key: string, waits: () => Promise<boolean>) {
  const holder = await acquire(client, key);
  const waiting = acquire(client, key, { wait: 30_000 });
  await until("the second call waits", waits);
  assert(await holder.release());
  assert(await (await waiting).release());
}

test("several databases are refused, in every kind of client, in a view and in a Quorum", async () => {
  const servers = [first, second];
  const databases = servers.map(database);
  const { client } = createMultiDbClient({ databases });
  const clusters = databases.map(({ options }) => ({ options: { rootNodes: [options] } }));
  const sentinels = servers.map((server) => ({
    options: { name: "main", sentinelRootNodes: [socketOf(server)] },
  }));
  for (const each of [
    client,
    client.withTypeMapping({}),
    new Quorum([client]),
    createMultiDbClientPool({ databases }).client,
    createMultiDbCluster({ databases: clusters }).client,
    createMultiDbSentinel({ databases: sentinels }).client,
  ]) {
    await assert.rejects(tryAcquire(each, "k"), REFUSAL);
  }
});

test("a client whose databases cannot be counted is refused until it follows the advice", async (t) => {
  const detector = { isFaulty: () => false, onCommandResult() {}, reset() {} };
  const options = { databases: [database(first)], healthCheck };
  const refused = createMultiDbClient({ ...options, failureDetector: detector }).client;
  await assert.rejects(tryAcquire(refused, t.name), /^TypeError: .*pass a factory/);
  const { client } = createMultiDbClient({ ...options, failureDetector: () => detector });
  await client.connect();
  t.after(() => client.destroy());
  assert(await (await acquire(client, t.name)).release());
});

test("one database works, until the client switches to one that was added later", async (t) => {
  const { client, controller } = await connect(t, first);
  await handOver(client, t.name, async () => (await client.pubSubChannels()).length === 1);
  await controller.setActiveDatabase(await controller.addDatabase(database(second)));
  await assert.rejects(tryAcquire(client, t.name), REFUSAL);
});

test("a call fails with the client's own error while its one database is down", async (t) => {
  const server = await Server.start();
  const { client } = createMultiDbClient({
    databases: [database(server)],
    healthCheck,
    failureDetector: { minNumOfFailures: 1 },
  });
  await client.connect();
  t.after(() => client.destroy());
  const isDown = new Promise((resolve) => client.once("all-databases-down", resolve));
  await server.stop();
  await isDown;
  await assert.rejects(tryAcquire(new Quorum([client]), t.name), /All databases are .*unavailable/);
});

test("one database works as the coordinator of a Quorum", async (t) => {
  const server = await Server.start("--loadmodule", MODULE.replace(/lock\.so$/, "quorum.so"));
  const { client } = await connect(t, server);
  t.after(() => server.stop());
  await client.configSet("quorum.nodes", `127.0.0.1:${server.port}`);
  await client.sendCommand(["LOCK.QUIET", "END"]);
  const quorum = new Quorum([client]);
  await handOver(quorum, t.name, async () => /blocked_clients:[1-9]/.test(await client.info()));
});
