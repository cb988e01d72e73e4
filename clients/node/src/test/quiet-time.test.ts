import assert from "node:assert/strict";
import { test } from "node:test";
import { Redis } from "ioredis";
import { acquire, acquireAll } from "../index.js";
import { Server } from "./server.js";

test("the error busy does not call a free lock taken in a quiet time", async () => {
  const server = await Server.start("--lock.max-ttl", "600000");
  const redis = new Redis(server.port);
  try {
    const options = { wait: 50, failoverTimeout: 60_000 };
    const message = /"k" was not granted within 50 ms: the server has paused new locks \(QUIET /;
    const error = { code: "busy", message };
    await assert.rejects(acquire(redis, "k", options), error);
    await assert.rejects(acquireAll(redis, ["k"], options), error);
  } finally {
    redis.disconnect();
    await server.stop();
  }
});
