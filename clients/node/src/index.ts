export { acquire, close, resume, tryAcquire, withLock } from "./acquire.js";
export type { Client, IoRedis, NodeRedis, NodeRedisPool, NodeRedisSentinel } from "./clients.js";
export { LockError } from "./errors.js";
export type { Grant, LockInfo } from "./info.js";
export { forceRelease, inspect } from "./inspect.js";
export type { Lock } from "./lock.js";
export type { AcquireOptions } from "./options.js";
export { Quorum } from "./quorum/quorum.js";
