import type { Adapter, ClientEvents } from "./adapter.js";
import type { Client, IoRedis } from "./clients.js";
import { IoRedisAdapter } from "./ioredis.js";
import { nodeRedisAdapter } from "./node-redis.js";

export function adapterOf(client: Client, events: ClientEvents): Adapter {
  const { call, sendCommand, on } = Object(client);
  // Require `on` to rule out pipelines and transactions, which have a client's commands but no
  // events.
  if (typeof on === "function") {
    if (typeof call === "function") return new IoRedisAdapter(client as IoRedis, events);
    if (typeof sendCommand === "function") return nodeRedisAdapter(client, events);
  }
  throw new TypeError(
    "client must be a client of ioredis, iovalkey or node-redis, and no pipeline",
  );
}
