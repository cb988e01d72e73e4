import type { Redis } from "ioredis";
import { acquire, type Client } from "redis-lock-client";
import { MemoryServer } from "redis-lock-client/testing";

/** Compiles only if the types of the subpath are found without `exports`. */
export const inMemory: Client = new MemoryServer();

/** Compiles only if a server with a client for the data has the type of that client too. */
export const withData = (data: Redis): Redis & MemoryServer => new MemoryServer(data);

export class Subclass extends MemoryServer {}

export async function sell(redis: Redis): Promise<void> {
  await using lock = await acquire(redis, "stock");
  const sold = Number(await redis.get("sold"));
  lock.signal.throwIfAborted();
  await redis.set("sold", sold + 1);
}
