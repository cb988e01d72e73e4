import { MemoryServer as MemoryLocks } from "./memory-locks.js";

export type MemoryServer = MemoryLocks;

/**
 * Keeps locks in memory, for unit tests. Pass it to any function of the package in place of a
 * client or a `Quorum`. It does not need to be closed.
 */
export const MemoryServer = MemoryLocks as {
  /** Creates a server that supports only locks, and no other Redis commands. */
  new (): MemoryServer;
  /**
   * Creates a server that passes guarded writes and all other Redis commands to `data`, such as an
   * ioredis-mock.
   */
  new <Data extends object>(data: Data): Data & MemoryServer;
  readonly prototype: MemoryServer;
};
