export { acquire, close } from "./acquire.js";
export type { Client, IoRedis, NodeRedis, NodeRedisPool, NodeRedisSentinel } from "./clients.js";
export { LockError } from "./errors.js";
export type { Lock } from "./lock.js";
export type { AcquireOptions } from "./options.js";
