// Creates the driver's Redis client, and sends the commands that an application would send itself.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import type { Cluster, Redis } from "ioredis";
import type { RedisClientType } from "redis";
import type { Client } from "redis-lock-client";

/** Loads a Redis client in the version under test. */
export const load = createRequire(process.env.CLIENTS_FROM ?? import.meta.url);

export interface Connect {
  kind: "standalone" | "cluster" | "sentinel";
  host: string;
  port: number;
  password: string | null;
  tls_ca: string | null;
  prefix: string;
  client: string;
  pool?: number | null;
  replica_reads?: boolean;
}

export interface Application {
  readonly client: Client;
  get(key: string): Promise<unknown>;
  blpop(key: string): Promise<unknown>;
  listen(channel: string, handler: (message: string) => void): Promise<unknown>;
  disconnect(): unknown;
}

const report = (error: Error) => console.error(error.message);

export async function connect(request: Connect): Promise<Application> {
  if (request.client.startsWith("io")) {
    const client = ioRedis(request);
    client.on("error", report);
    return {
      client,
      get: (key) => client.get(key),
      blpop: (key) => client.blpop(key, 60),
      listen(channel, handler) {
        const subscriber = client.isCluster ? client : ioRedis(request);
        subscriber.on("message", (_channel: string, message: string) => handler(message));
        return subscriber.subscribe(channel);
      },
      disconnect: () => client.disconnect(),
    };
  }
  const client = await openNodeRedis(request);
  return {
    client,
    get: (key) => client.get(key),
    blpop: (key) => client.blPop(key, 60),
    async listen(channel, handler) {
      const single = { ...request, client: "node-redis" };
      const subscriber = request.kind === "standalone" ? await openNodeRedis(single) : client;
      await subscriber.subscribe(channel, handler);
    },
    disconnect: () => client.destroy(),
  };
}

/**
 * Connects a node-redis client. It also returns after the first error, because node-redis would
 * keep trying to connect for ever.
 */
async function openNodeRedis(request: Connect): Promise<RedisClientType> {
  const client = nodeRedis(request) as RedisClientType;
  client.on("error", report);
  await new Promise((resolve, reject) => {
    client.once("error", resolve);
    client.connect().then(resolve, reject);
  });
  return client;
}

function ioRedis(request: Connect): Redis | Cluster {
  const { client, kind, host, port, password, tls_ca, prefix } = request;
  const { default: Redis, Cluster } = load(client.replace("-traced", "")) as {
    default: typeof import("ioredis").Redis;
    Cluster: typeof import("ioredis").Cluster;
  };
  const tls = tls_ca === null ? {} : { tls: { ca: readFileSync(tls_ca) } };
  const secrets = { ...(password === null ? {} : { password }), ...tls };
  switch (kind) {
    case "standalone":
      return new Redis({ host, port, keyPrefix: prefix, ...secrets });
    case "cluster":
      return new Cluster([{ host, port }], {
        keyPrefix: prefix,
        redisOptions: secrets,
        ...(request.replica_reads && { scaleReads: "slave" }),
      });
    case "sentinel":
      return new Redis({
        sentinels: [{ host, port }],
        name: "main",
        keyPrefix: prefix,
        ...secrets,
      });
  }
}

function nodeRedis(request: Connect): unknown {
  const { client, kind, host, port, password, tls_ca, prefix, pool } = request;
  const { createClient, createClientPool, createCluster, createSentinel } = load(
    "redis",
  ) as typeof import("redis");
  const tls = tls_ca === null ? {} : { tls: true as const, ca: readFileSync(tls_ca) };
  const secrets = password === null ? {} : { password };
  const keyPrefix = prefix;
  if (client.endsWith("-pool")) {
    return createClientPool(
      { socket: { host, port, ...tls }, keyPrefix, ...secrets },
      pool ? { maximum: pool } : {},
    );
  }
  switch (kind) {
    case "standalone":
      return createClient({ socket: { host, port, ...tls }, keyPrefix, ...secrets });
    case "cluster":
      return createCluster({
        rootNodes: [{ socket: { host, port } }],
        ...(request.replica_reads && { useReplicas: true }),
        defaults: { socket: tls, ...secrets },
        keyPrefix,
      });
    case "sentinel":
      return createSentinel({
        name: "main",
        sentinelRootNodes: [{ host, port }],
        ...(request.replica_reads && { replicaPoolSize: 1 }),
        nodeClientOptions: { socket: tls, ...secrets },
        keyPrefix,
      });
  }
}
