export type {
  Client,
  IoRedis,
  NodeRedis,
  NodeRedisPool,
  NodeRedisSentinel,
} from "./adapters/clients.js";
export { acquire, close, resume, tryAcquire, withLock } from "./api/acquire.js";
export { acquireAll, tryAcquireAll, withLockAll } from "./api/acquire-all.js";
export { forceRelease, inspect } from "./api/inspect.js";
export { addListener } from "./api/listeners.js";
export type { Lock, MultiLock } from "./api/lock.js";
export type { AcquireAllOptions, AcquireOptions } from "./api/options.js";
export { Quorum } from "./api/quorum.js";
export type { AcquisitionEvent, HoldEvent, LockEvent } from "./lease/events.js";
export { LockError } from "./protocol/errors.js";
export type { Grant, LockInfo } from "./protocol/info.js";
