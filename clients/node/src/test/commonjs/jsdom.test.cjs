/** @jest-environment jsdom */

const locks = require("redis-lock-client");
const { MemoryServer } = require("redis-lock-client/testing");
const addCases = require("./fake-timers.cjs");

describe("with fake timers", () => {
  addCases({ test, expect, beforeEach, afterEach, timers: jest, locks, MemoryServer });
});

test("locks work with the timers and signals of jsdom", async () => {
  expect(typeof setTimeout(() => {})).toBe("number");
  // Simulate the jsdom of Jest 29, which lacks this method.
  delete AbortSignal.prototype.throwIfAborted;
  const server = new MemoryServer();
  const { signal } = new AbortController();
  expect(await locks.withLock(server, "k", () => "shipped", { signal })).toBe("shipped");
  const lose = (lock) => {
    server.revoke("b");
    lock.signal.throwIfAborted();
  };
  await expect(locks.withLockAll(server, ["a", "b"], lose)).rejects.toMatchObject({ code: "lost" });
  server.occupy("k");
  await expect(locks.acquire(server, "k", { wait: 20 })).rejects.toMatchObject({ code: "busy" });
});
