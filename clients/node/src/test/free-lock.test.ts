// Tests of the free lock's optimisations: lazy timers, few promises, and batched writes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { promiseHooks } from "node:v8";
import { Redis } from "ioredis";
import { acquireIn } from "../api/acquire.js";
import { acquireAllIn } from "../api/acquire-all.js";
import { settingsOf } from "../api/options.js";
import { acquire } from "../index.js";
import { DEFAULT_TTL, randomId } from "../protocol/protocol.js";
import type { Timer } from "../transport/clock.js";
import { LazyClock } from "../transport/lazy-clock.js";
import { ServerSession } from "../transport/server-session.js";
import { FakeClock, ScriptedAdapter, settle } from "./leases/fakes.js";
import { Server } from "./server.js";

/** Creates a LazyClock on fake time, and records the timers that it sets. */
function setUp(t: { mock: typeof test.mock }) {
  const fake = new FakeClock();
  const timers: { isAwaited: boolean; timer: Timer }[] = [];
  t.mock.method(performance, "now", () => fake.time);
  const clock = new LazyClock();
  clock.after = (delay, action, isAwaited = false) => {
    const timer = fake.after(delay, action);
    timers.push({ isAwaited, timer });
    return timer;
  };
  return { fake, clock, timers, start: fake.time };
}

test("timeouts that are cancelled soon share one timer", async (t) => {
  const { fake, clock, timers, start } = setUp(t);
  for (let n = 0; n < 100; n++) clock.timeout(start + 500, assert.fail, true).cancel();
  await fake.pass(start + 1000);
  assert.equal(timers.length, 1);
});

test("a timeout fires on time, and can be cancelled after it got its timer", async (t) => {
  const { fake, clock, start } = setUp(t);
  const delays = [1, 9, 10, 11, 19, 20, 21, 500];
  const fired: number[] = [];
  for (const delay of delays) clock.timeout(start + delay, () => fired.push(fake.time - start));
  const cancelled = clock.timeout(start + 400, assert.fail);
  await fake.pass(start + 100);
  cancelled.cancel();
  await fake.pass(start + 1000);
  assert.deepEqual(fired, delays);
});

test("after a blocked event loop, a timeout that is overdue fires in the first turn", async (t) => {
  const { fake, clock, start } = setUp(t);
  const action = t.mock.fn();
  clock.timeout(start + 500, action);
  fake.time += 1000;
  await fake.pass(fake.time);
  assert.equal(action.mock.callCount(), 1);
});

test("only a timeout that a caller waits for keeps the process alive, from its start", async (t) => {
  const { fake, clock, timers, start } = setUp(t);
  const awaited = () => timers.splice(0).map(({ isAwaited }) => isAwaited);
  clock.timeout(start + 500, () => {});
  assert.deepEqual(awaited(), [false]);
  clock.timeout(start + 500, () => {}, true);
  assert.deepEqual(awaited(), [true]);
  await fake.pass(start + 100);
  assert.deepEqual(awaited(), [false, true]);
});

test("later timeouts fire after fake timers have dropped the shared timer", async (t) => {
  const { fake, clock, timers } = setUp(t);
  clock.timeout(clock.now() + 500, () => {});
  for (const { timer } of timers) timer.cancel();
  fake.time += 100;
  const action = t.mock.fn();
  clock.timeout(clock.now() + 500, action);
  await fake.pass(fake.time + 500);
  assert.equal(action.mock.callCount(), 1);
});

/** Counts what the calls on a free lock cost. The promises include the fake adapter's. */
function setUpCounts(t: { mock: typeof test.mock }) {
  const clock = new FakeClock();
  const adapter = new ScriptedAdapter(clock, false);
  adapter.rules = [{ request: ".*", reply: 1 }];
  const session = new ServerSession(() => adapter, clock);
  const now = t.mock.method(clock, "now");
  // The fake clock reads the time for each timeout, which `LazyClock` does not.
  clock.timeout = (due, action) => clock.after(due - clock.time, action);
  const costOf = async (call: () => Promise<unknown>) => {
    // Let the test runner finish its own work, whose promises would count too.
    await settle();
    let promises = 0;
    now.mock.resetCalls();
    const stop = promiseHooks.onInit(() => promises++);
    await call();
    stop();
    return { promises, clockReadings: now.mock.callCount() };
  };
  const take = () => acquireIn(session, settingsOf("k", {}, Infinity), undefined);
  return { clock, session, costOf, take };
}

test("a free lock makes few promises, and reads the clock three times", async (t) => {
  const { costOf, take } = setUpCounts(t);
  const lock = await take();
  const costs = [await costOf(take), await costOf(() => lock.release())];
  assert.deepEqual(costs, [
    { promises: 10, clockReadings: 2 },
    { promises: 6, clockReadings: 1 },
  ]);
});

test("several keys make their signal on first use, and it shows an earlier loss", async (t) => {
  const { clock, session } = setUpCounts(t);
  const signal = t.mock.getter(AbortController.prototype, "signal");
  const lock = await acquireAllIn(session, ["a", "b"], {}, Infinity);
  assert.equal(signal.mock.callCount(), 0);
  clock.time += DEFAULT_TTL;
  assert.equal(lock.held, false);
  assert.equal(lock.signal.reason.code, "lost");
  assert.equal(lock.signal, lock.signal);
});

test("a copy or proxy of a lock on several keys has its signal", async (t) => {
  const lock = await acquireAllIn(setUpCounts(t).session, ["a", "b"], {}, Infinity);
  assert.equal({ ...lock }.signal, lock.signal);
  assert.equal(new Proxy(lock, {}).signal, lock.signal);
});

test("ids stay whole and different across refills of their digits", () => {
  const ids = Array.from({ length: 2000 }, randomId);
  assert.equal(new Set(ids.filter((id) => /^[0-9a-f]{32}$/.test(id))).size, ids.length);
});

test("callers that lock at once share writes, and leave the connection uncorked", async (t) => {
  const server = await Server.start();
  const redis = new Redis(server.port);
  t.after(() => {
    redis.disconnect();
    return server.stop();
  });
  await redis.ping();
  const pending = [acquire(redis, "first"), acquire(redis, "second")];
  assert.equal(redis.stream.writableCorked, 0);
  for (let n = 0; n < 20; n++) pending.push(acquire(redis, `k${n}`));
  assert.equal(redis.stream.writableCorked, 1);
  for (const lock of await Promise.all(pending)) assert(await lock.release());
  assert.equal(redis.stream.writableCorked, 0);
});

test("at most 16 requests share one write", async (t) => {
  const server = await Server.start();
  const redis = new Redis(server.port);
  t.after(() => {
    redis.disconnect();
    return server.stop();
  });
  await redis.ping();
  // Node.js passes the chunks of a corked socket to `_writev`, which makes one system call of them.
  const writes = t.mock.method(redis.stream as Required<typeof redis.stream>, "_writev");
  for (const burst of ["first", "second"]) {
    writes.mock.resetCalls();
    const pending = Array.from({ length: 2 + 40 }, (_, n) => acquire(redis, `${burst}${n}`));
    const locks = await Promise.all(pending);
    // The first two requests are not held back.
    const sizes = writes.mock.calls.map((call) => call.arguments[0].length);
    assert.deepEqual(sizes, [16, 16, 8]);
    for (const lock of locks) assert(await lock.release());
  }
  assert.equal(redis.stream.writableCorked, 0);
});
