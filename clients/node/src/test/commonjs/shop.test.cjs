const { Redis } = require("ioredis");
const { sell } = require("./shop.js");

test("no sale is lost", async () => {
  const redis = new Redis(Number(process.env.PORT));
  try {
    await Promise.all(Array.from({ length: 10 }, () => sell(redis)));
    expect(await redis.get("sold")).toBe("10");
  } finally {
    await redis.quit();
  }
}, 60_000);

test("the package reports its version", () => {
  expect(require("redis-lock-client/package.json").version).toMatch(/^\d+\.\d+\.\d+$/);
});
