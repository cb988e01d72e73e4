const RedisMock = require("ioredis-mock");
const locks = require("redis-lock-client");
const { MemoryServer } = require("redis-lock-client/testing");
const addCases = require("./fake-timers.cjs");

addCases({ test, expect, beforeEach, afterEach, timers: jest, locks, MemoryServer });

test("a guarded write reaches the data only while the lock is held", async () => {
  const redis = new MemoryServer(new RedisMock());
  const lock = await locks.acquire(redis, "k");
  const bytes = Buffer.from([255, 0]);
  expect(await lock.guard("INCRBY", ["n"], [5])).toBe(5);
  await lock.guard("SET", ["bytes"], [bytes]);
  expect(await redis.getBuffer("bytes")).toEqual(bytes);
  await expect(lock.guard("NONSENSE", ["n"])).rejects.toThrow(/NONSENSE/);
  await locks.forceRelease(redis, (await locks.inspect(redis, "k")).grants[0]);
  await expect(lock.guard("INCR", ["n"])).rejects.toMatchObject({ code: "lost" });
  expect(await redis.multi().get("n").exists("k").exec()).toEqual([
    [null, "5"],
    [null, 0],
  ]);
});

test("a test can spy on a command of the data", async () => {
  const redis = new MemoryServer(new RedisMock());
  const spy = jest.spyOn(redis, "get").mockResolvedValue("spied");
  expect(await redis.get("x")).toBe("spied");
  expect(redis.get).toHaveBeenCalledWith("x");
  spy.mockRestore();
  expect(await redis.get("x")).toBeNull();
});
