import { MemoryServer as MemoryLocks } from "./memory-locks.js";

export type MemoryServer = MemoryLocks;

/**
 * Locks in memory, for unit tests. It takes the place of a client or a `Quorum` in every function
 * of the package, and needs no closing.
 */
export const MemoryServer = MemoryLocks as {
  /** Runs no other Redis command. */
  new (): MemoryServer;
  /** Passes all other commands and guarded writes on to `data`, such as an ioredis-mock. */
  new <Data extends object>(data: Data): Data & MemoryServer;
  readonly prototype: MemoryServer;
};
