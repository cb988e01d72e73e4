import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Cluster, Redis } from "ioredis";
import { Cluster as Cluster5 } from "ioredis-5";
import { createCluster } from "redis";
import { acquire, type IoRedis, type NodeRedis } from "../index.js";
import { Server } from "./server.js";
import { until } from "./until.js";

const keyPrefix = "shop:";
const servers: Server[] = [];
const nodes: Redis[] = [];

before(async () => {
  for (const [first, last] of [[0, 8191] as const, [8192, 16383] as const]) {
    const server = await Server.startClusterNode();
    const node = new Redis(server.port);
    servers.push(server);
    nodes.push(node);
    await node.cluster("ADDSLOTSRANGE", first, last);
    await node.cluster("MEET", "127.0.0.1", servers[0]!.port);
  }
  for (const node of nodes) {
    const isWhole = async () =>
      /cluster_state:ok.*_ok:16384/s.test((await node.cluster("INFO")) as string);
    await until("each node knows the cluster", isWhole);
  }
});

after(async () => {
  for (const node of nodes) node.disconnect();
  for (const server of servers) await server.stop();
});

async function sendsToTheRightNode(client: IoRedis | NodeRedis): Promise<void> {
  for (const node of nodes) await node.config("RESETSTAT");
  for (let i = 0; i < 20; i++) {
    await using lock = await acquire(client, `order:${i}`);
    const holders = await Promise.all(nodes.map((node) => node.keys("*")));
    assert.deepEqual(holders.flat(), [`shop:order:${i}`]);
    assert(!lock.signal.aborted);
  }
  for (const node of nodes) assert.doesNotMatch(await node.info("errorstats"), /MOVED/);
}

for (const [version, IoRedisCluster] of Object.entries({ 5: Cluster5, 6: Cluster })) {
  test(`ioredis ${version} sends the prefixed key to the node that has it`, async () => {
    const client = new IoRedisCluster([{ host: "127.0.0.1", port: servers[0]!.port }], {
      keyPrefix,
    });
    try {
      await sendsToTheRightNode(client);
    } finally {
      client.disconnect();
    }
  });
}

test("node-redis sends the prefixed key to the node that has it", async () => {
  const rootNodes = [{ socket: { host: "127.0.0.1", port: servers[0]!.port } }];
  const client = await createCluster({ rootNodes, keyPrefix }).connect();
  try {
    await sendsToTheRightNode(client);
  } finally {
    client.destroy();
  }
});
