// Checks of several permits that the shared scenarios do not make.

import assert from "node:assert/strict";
import { test } from "node:test";
import { settingsOf } from "../api/options.js";
import { acquire, acquireAll, inspect } from "../index.js";
import { MemoryAdapter } from "../testing/memory-adapter.js";
import { MemoryServer } from "../testing/memory-server.js";
import { FakeClock } from "./leases/fakes.js";

test("only more than one permit is sent, directly after the limit", () => {
  const modeOf = (options: object) => settingsOf("k", options, 0).mode.join(" ");
  assert.equal(modeOf({ permits: 1 }), "");
  assert.equal(modeOf({ limit: 5, permits: 1 }), "LIMIT 5");
  assert.equal(modeOf({ limit: 5, permits: 3 }), "LIMIT 5 PERMITS 3");
  // Numbers from environment variables are strings, and must not be compared as such.
  assert.equal(modeOf({ limit: "10", permits: "9" }), "LIMIT 10 PERMITS 9");
  for (const permits of [-1, 1.5, Number.NaN, null, "many", 6]) {
    assert.throws(() => modeOf({ limit: 5, permits }), /^RangeError: permits/);
  }
});

test("several keys refuse several permits", async () => {
  const server = new MemoryServer();
  await assert.rejects(acquireAll(server, ["k"], { permits: 2 } as object), /permits/);
  await assert.rejects(acquireAll(server, ["k"], { limit: 2, permits: 2 } as object), /one key/);
});

test("a re-entry takes no further permits", async () => {
  const server = new MemoryServer();
  await using outer = await acquire(server, "k", { limit: 3, permits: 2 });
  await using _inner = outer.reenter();
  await using _last = await acquire(server, "k", { limit: 3, wait: 0 });
  assert.equal((await inspect(server, "k")).grants.length, 2);
});

test("in memory, a small request goes on when the place of a large one expires", async () => {
  const clock = new FakeClock();
  const adapter = new MemoryAdapter(clock);
  const notified: string[] = [];
  await adapter.open().subscribe("c", (id) => notified.push(id));
  for (const rest of [
    "a 60000 REQID a LIMIT 3 PERMITS 2",
    "b 60000 REQID b LIMIT 3 PERMITS 2 QUEUE 100",
    "c 60000 REQID c LIMIT 3 QUEUE 60000",
  ]) {
    await adapter.send(`LOCK.ACQUIRE k ${rest}`.split(" "));
  }
  await clock.pass(clock.now() + 99);
  assert.deepEqual(notified, []);
  await clock.pass(clock.now() + 1);
  assert.deepEqual(notified, ["c"]);
});

test("a grant has its permits as a plain field", async () => {
  for (const permits of [1, 3]) {
    const server = new MemoryServer();
    const { token } = await acquire(server, "k", { limit: 5, permits, owner: "a" });
    const [grant] = (await inspect(server, "k")).grants;
    assert.deepEqual(grant, { key: "k", owner: "a", token, ttl: grant?.ttl, holds: 1, permits });
  }
});
