import { Redis } from "ioredis";
import { acquire } from "redis-lock-client";

const redis = new Redis(Number(process.env.PORT), "127.0.0.1");
const lock = await acquire(redis, "k");
await lock.release();
await redis.quit();
