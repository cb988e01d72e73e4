export type {
  Client,
  IoRedis,
  NodeRedis,
  NodeRedisPool,
  NodeRedisSentinel,
} from "./adapters/clients.js";
export { acquire, close, resume, tryAcquire, withLock } from "./api/acquire.js";
export { forceRelease, inspect } from "./api/inspect.js";
export type { Lock } from "./api/lock.js";
export type { AcquireOptions } from "./api/options.js";
export { Quorum } from "./api/quorum.js";
export { LockError } from "./protocol/errors.js";
export type { Grant, LockInfo } from "./protocol/info.js";
