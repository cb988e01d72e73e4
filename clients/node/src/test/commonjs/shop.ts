import type { Redis } from "ioredis";
import { acquire, type Client } from "redis-lock-client";
import { MemoryServer } from "redis-lock-client/testing";

/** This compiles only if TypeScript finds the types of `/testing` without reading `exports`. */
export const inMemory: Client = new MemoryServer();

/** This compiles only if a MemoryServer with a data client also has that client's type. */
export const withData = (data: Redis): Redis & MemoryServer => new MemoryServer(data);

export class Subclass extends MemoryServer {}

export async function sell(redis: Redis): Promise<void> {
  await using lock = await acquire(redis, "stock");
  const sold = Number(await redis.get("sold"));
  lock.signal.throwIfAborted();
  await redis.set("sold", sold + 1);
}
