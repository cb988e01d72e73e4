import type { Redis } from "ioredis";
import { acquire } from "redis-lock-client";

export async function sell(redis: Redis): Promise<void> {
  await using lock = await acquire(redis, "stock");
  const sold = Number(await redis.get("sold"));
  lock.signal.throwIfAborted();
  await redis.set("sold", sold + 1);
}
