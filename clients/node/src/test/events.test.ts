// The rules for listeners that the shared scenarios cannot check through the driver.

import assert from "node:assert/strict";
import { AsyncLocalStorage, createHook } from "node:async_hooks";
import { spawnSync } from "node:child_process";
import { channel } from "node:diagnostics_channel";
import { EventEmitter, once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { mock, type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { context, metrics, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
  AggregationTemporality,
  type Histogram,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from "@opentelemetry/sdk-metrics";
import {
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { Redis } from "ioredis";
import {
  acquire,
  acquireAll,
  addListener,
  close,
  inspect,
  type LockEvent,
  withLock,
} from "../index.js";
import { MemoryServer } from "../testing/memory-server.js";
import { Server } from "./server.js";
import { until } from "./until.js";

// Many tests lose locks on purpose, and Node.js would print a warning for each.
process.removeAllListeners("warning");

const request = new AsyncLocalStorage<string>();

/** Records each event as "key outcome", followed by the request in whose context it ran. */
function record(t: TestContext): string[] {
  const events: string[] = [];
  const describe = ({ key, outcome }: LockEvent) => [key, outcome, request.getStore() ?? ""];
  t.after(addListener((event) => events.push(describe(event).join(" ").trim())));
  return events;
}

function warnings(t: TestContext, prefix: string): string[] {
  const messages: string[] = [];
  const note = ({ message }: Error) => message.startsWith(prefix) && messages.push(message);
  process.on("warning", note);
  t.after(() => process.off("warning", note));
  return messages;
}

async function connect(t: TestContext): Promise<Redis> {
  const server = await Server.start();
  const redis = new Redis(server.port, "127.0.0.1");
  t.after(() => {
    redis.disconnect();
    return server.stop();
  });
  return redis;
}

test("a lock allocates no observer while nobody listens", async () => {
  const types = new Set<string>();
  const hook = createHook({ init: (_, type) => types.add(type) }).enable();
  const server = new MemoryServer();
  await withLock(server, "k", () => {});
  assert(!types.has("RedisLockHold"));
  const remove = addListener(() => {});
  await withLock(server, "k", () => {});
  assert(types.has("RedisLockHold"));
  hook.disable();
  remove();
  await nextTurn();
  assert(!channel("redis-lock-client:hold").hasSubscribers);
  assert(!channel("redis-lock-client:acquisition").hasSubscribers);
});

test("a listener that throws or rejects is logged, and the others still run", async (t) => {
  const logged = warnings(t, "a lock listener failed: ");
  t.after(addListener(() => assert.fail("thrown")));
  t.after(addListener(() => Promise.reject(new Error("rejected"))));
  t.after(addListener(() => Promise.reject(Object.create(null))));
  const events = record(t);
  assert.equal(await withLock(new MemoryServer(), "k", () => 42), 42);
  await nextTurn();
  assert.deepEqual(events, ["k granted", "k released"]);
  for (const text of ["thrown", "rejected", "null prototype"]) {
    assert.equal(logged.filter((message) => message.includes(text)).length, 2, text);
  }
  assert.throws(() => addListener("log" as never), /^TypeError: listener/);
});

test("a listener that removes itself does not hide the event from the next one", async (t) => {
  const listener = t.mock.fn(() => remove());
  const remove: () => void = addListener(listener);
  const events = record(t);
  await withLock(new MemoryServer(), "k", () => {});
  assert.deepEqual(events, ["k granted", "k released"]);
  assert.equal(listener.mock.callCount(), 1);
});

test("both builds share listeners, which get the same events as the channels", async (t) => {
  const required = createRequire(import.meta.url)("redis-lock-client");
  const heard: unknown[][] = [[], [], []];
  t.after(addListener((event) => heard[0]?.push(event)));
  t.after(required.addListener((event: LockEvent) => heard[1]?.push(event)));
  for (const type of ["acquisition", "hold"]) {
    const subscriber = (event: unknown) => heard[2]?.push(event);
    channel(`redis-lock-client:${type}`).subscribe(subscriber);
    t.after(() => channel(`redis-lock-client:${type}`).unsubscribe(subscriber));
  }
  for (const run of [withLock, required.withLock]) await run(new MemoryServer(), "k", () => {});
  assert.equal(heard[0]?.length, 4);
  assert.deepEqual(heard, [heard[0], heard[0], heard[0]]);
});

test("calls that fail before their first request are reported", async (t) => {
  const events = record(t);
  const server = new MemoryServer();
  const signal = AbortSignal.abort();
  await assert.rejects(acquire(server, "k", { signal }));
  await assert.rejects(acquireAll(server, ["b", "a"], { signal }));
  await close(server);
  await assert.rejects(acquire(server, "k"), { code: "closed" });
  await assert.rejects(acquireAll(server, ["b", "a"]), { code: "closed" });
  assert.deepEqual(events, ["k cancelled", "a cancelled", "k error", "a error"]);
});

test("a grant that its caller never got has no hold", async (t) => {
  const events = record(t);
  const server = new MemoryServer();
  const cancellation = new AbortController();
  const pending = acquire(server, "k", { signal: cancellation.signal });
  assert.deepEqual(server.heldKeys(), ["k"]);
  cancellation.abort();
  await assert.rejects(pending);
  await nextTurn();
  assert.deepEqual([events, server.heldKeys()], [["k cancelled"], []]);
});

test("a listener that cancels the call strands no grant", async (t) => {
  const server = new MemoryServer();
  const cancellation = new AbortController();
  t.after(addListener(() => cancellation.abort()));
  const events = record(t);
  await assert.rejects(acquireAll(server, ["a", "b"], { signal: cancellation.signal }));
  assert.deepEqual([events, server.heldKeys()], [["a granted", "a released"], []]);
});

test("a release reports a loss that it finds, and its own failure", async (t) => {
  const redis = await connect(t);
  const ends: unknown[] = [];
  t.after(addListener((event) => event.type === "hold" && ends.push([event.outcome, event.cause])));
  const [deleted, refused] = [await acquire(redis, "deleted"), await acquire(redis, "refused")];
  await redis.del("deleted");
  assert.equal(await deleted.release(), false);
  await redis.acl("SETUSER", "default", "-lock.release");
  const error = await refused.release().then(String, ({ message }) => message);
  assert.match(error, /NOPERM/);
  assert.deepEqual(ends, [
    ["lost", "the server no longer has it"],
    ["abandoned", error],
  ]);
});

test("a loss is reported after its notice, in a later turn, and in its holder's context", async (t) => {
  const redis = await connect(t);
  const events = record(t);
  const take = (key: string) => request.run(key, () => acquire(redis, key, { ttl: 3000 }));
  const locks = await Promise.all(["first", "second"].map(take));
  events.length = 0;
  await redis.del("second");
  const heardInTurn = await new Promise((resolve) => {
    // A tick that a promise queues runs after all other promises of the same turn.
    locks[1]?.signal.addEventListener("abort", () => {
      void Promise.resolve().then(() => process.nextTick(() => resolve([...events])));
    });
  });
  assert.deepEqual(heardInTurn, []);
  await until("the loss is reported", async () => events.length > 0);
  await request.run("other", () => Promise.all(locks.map((lock) => lock.release())));
  assert.deepEqual(events, ["second lost second", "first released other"]);
});

test("fake timers do not hold back a loss in the CommonJS build", async (t) => {
  const require = createRequire(import.meta.url);
  const server = new (require("../cjs/testing/memory-server.js").MemoryServer)();
  const events = record(t);
  t.after(addListener(({ key, outcome }) => outcome === "granted" && server.revoke(key)));
  t.mock.timers.enable({ apis: ["setImmediate"] });
  await require("../cjs/index.js").acquire(server, "k");
  t.mock.timers.reset();
  await nextTurn();
  assert.deepEqual(events, ["k granted", "k lost"]);
});

test("keys that a cancelled call gives up are reported in that call's context", async (t) => {
  const server = new MemoryServer();
  const events = record(t);
  const cancellation = new AbortController();
  server.occupy("b");
  const { signal } = cancellation;
  const pending = request.run("caller", () => acquireAll(server, ["a", "b"], { signal }));
  await until("the call waits", async () => (await inspect(server, "b")).waiters === 1);
  request.run("other", () => cancellation.abort());
  await assert.rejects(pending);
  assert.deepEqual(events.sort(), ["a granted caller", "a released caller", "b cancelled caller"]);
});

/** Acquires locks whose fixed leases are all found expired in one turn of the event loop. */
async function loseAtOnce(count: number): Promise<MemoryServer> {
  const server = new MemoryServer();
  const locks = [];
  for (let n = 0; n < count; n++) locks.push(await acquire(server, `k${n}`, { renew: false }));
  const later = performance.now() + 60_000;
  const clock = mock.method(performance, "now", () => later);
  for (const lock of locks) assert(lock.signal.aborted);
  clock.mock.restore();
  return server;
}

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

test("close waits until a quick listener has had thousands of losses", async (t) => {
  let lost = 0;
  t.after(addListener(({ outcome }) => outcome === "lost" && lost++));
  const server = await loseAtOnce(3000);
  assert.equal(lost, 0);
  await close(server);
  assert.equal(lost, 3000);
});

test("a slow listener gets one event per turn of the event loop", async (t) => {
  let lost = 0;
  t.after(addListener(({ outcome }) => outcome === "lost" && ++lost && block(5)));
  await loseAtOnce(3);
  await nextTurn();
  assert.equal(lost, 1);
  await until("the others follow", async () => lost === 3);
});

test("code that awaits one loss after the other misses none", async (t) => {
  const [losses, heard] = [new EventEmitter(), [] as string[]];
  t.after(addListener(({ key, outcome }) => losses.emit(outcome, key)));
  await loseAtOnce(5);
  void (async () => {
    for (;;) heard.push(...(await once(losses, "lost")));
  })();
  for (let turn = 0; turn < 5; turn++) await nextTurn();
  assert.deepEqual(heard, ["k0", "k1", "k2", "k3", "k4"]);
});

test("close delivers in batches while the event loop is busy", async (t) => {
  let lost = 0;
  t.after(addListener(({ outcome }) => outcome === "lost" && lost++));
  const server = await loseAtOnce(500);
  const busy = setInterval(() => block(5), 1);
  t.after(() => clearInterval(busy));
  await close(server);
  assert.equal(lost, 500);
});

test("a revoke in a listener does not overtake the event of the grant", async (t) => {
  const server = new MemoryServer();
  t.after(addListener(({ key, outcome }) => outcome === "granted" && server.revoke(key)));
  const events = record(t);
  await acquire(server, "k");
  await nextTurn();
  assert.deepEqual(events, ["k granted", "k lost"]);
});

/** Runs a program that loses `count` locks, and ends with `ending` as soon as it knows. */
function loseAndEnd(count: number, msPerLoss: number, ending: string) {
  const program = `
    import { writeSync } from "node:fs";
    import { acquire, addListener, close } from "${new URL("../index.js", import.meta.url)}";
    import { MemoryServer } from "${new URL("../testing/memory-server.js", import.meta.url)}";
    addListener(({ outcome }) => {
      if (outcome !== "lost") return;
      (${block})(${msPerLoss});
      writeSync(1, "lost ");
    });
    const [server, locks] = [new MemoryServer(), []];
    for (let n = 0; n < ${count}; n++) locks.push(await acquire(server, "k" + n, { renew: false }));
    const later = performance.now() + 60_000;
    performance.now = () => later;
    for (const lock of locks) lock.signal.aborted;
    ${ending}`;
  const options = { encoding: "utf8", timeout: 60_000 } as const;
  return spawnSync(process.execPath, ["--input-type=module", "--eval", program], options);
}

for (const ending of ["await close(server)", "process.exit()", "throw new Error('it failed')"]) {
  test(`the end of a program delivers its events, but not for long: ${ending}`, () => {
    assert.equal(loseAndEnd(3, 5, ending).stdout, "lost lost lost ");
    const slow = loseAndEnd(50, 600, ending);
    assert.match(slow.stdout, /^(lost ){1,4}$/);
    assert.match(slow.stderr, /lock events were dropped: \d+ were pending at the exit/);
  });
}

test("a short backlog is delivered before the application's beforeExit handler runs", () => {
  const { stdout } = loseAndEnd(5, 3, 'process.once("beforeExit", () => writeSync(1, "end"))');
  assert.equal(stdout, `${"lost ".repeat(5)}end`);
});

test("a natural exit delivers the backlog after a second of the program's own work", () => {
  const ending = `process.once("beforeExit", () => writeSync(1, "end")); (${block})(1000)`;
  assert.equal(loseAndEnd(5, 3, ending).stdout, `${"lost ".repeat(5)}end`);
});

test("a natural exit waits for a backlog of more than a second", () => {
  const { stdout } = loseAndEnd(15, 100, 'process.once("beforeExit", () => writeSync(1, "end"))');
  assert.equal(stdout, `${"lost ".repeat(15)}end`);
});

test("a natural exit waits for the backlog after a revoke has timed out", () => {
  const ending = 'await acquire(server, "last"); server.revoke("last")';
  assert.equal(loseAndEnd(15, 100, ending).stdout, "lost ".repeat(16));
});

test("an exit does not wait again after close has timed out", () => {
  // A second has room for ten events, and the exit may let a few more begin.
  assert.match(loseAndEnd(50, 100, "await close(server)").stdout, /^(lost ){1,17}$/);
});

test("a backlog goes on in an idle program after close has timed out", () => {
  const ending = `const alive = setTimeout(() => writeSync(1, "stalled"), 30_000);
    let heard = 0;
    addListener(() => ++heard === 300 && clearTimeout(alive));
    await close(server);`;
  assert.equal(loseAndEnd(300, 5, ending).stdout, "lost ".repeat(300));
});

for (const [wait, ...apis] of [
  ["close(server)", "setTimeout"],
  ["close(server)", "setTimeout", "setImmediate"],
  ["new Promise(addListener)", "setTimeout", "setImmediate"],
]) {
  test(`${wait} waits for a loss after fake timers from before the import: ${apis}`, () => {
    const program = `
      require("node:test").mock.timers.enable({ apis: ${JSON.stringify(apis)} });
      const { acquire, addListener, close } = require("./cjs/index.js");
      const server = new (require("./cjs/testing/memory-server.js").MemoryServer)();
      addListener(({ outcome }) => console.log(outcome));
      acquire(server, "k", { renew: false }).then(async (lock) => {
        const later = performance.now() + 60_000;
        performance.now = () => later;
        lock.signal.aborted;
        await ${wait};
        await require("node:fs/promises").access(".");
        console.log("done");
      });`;
    const options = { cwd: new URL("..", import.meta.url), timeout: 60_000 };
    const { stdout } = spawnSync(process.execPath, ["--eval", program], options);
    assert.match(`${stdout}`, /^granted\nlost\ndone\n/);
  });
}

test("the README's listener counts each lock, and puts each wait into its request's trace", async (t) => {
  const spans = new InMemorySpanExporter();
  const exporter = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE);
  const meters = new MeterProvider({ readers: [new PeriodicExportingMetricReader({ exporter })] });
  const spanProcessors = [new SimpleSpanProcessor({ exporter: spans })];
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
  metrics.setGlobalMeterProvider(meters);
  t.after(() => meters.shutdown());

  const readme = await readFile(new URL("../../README.md", import.meta.url), "utf8");
  const [, example = ""] = /## See your locks.*?```ts\n(.*?)```/s.exec(readme) ?? [];
  const file = new URL("readme-listener.js", import.meta.url);
  await writeFile(file, example);
  await import(file.href);

  // The first request finds the lock free, and holds it until the other two have queued.
  const redis = await connect(t);
  const othersWait = async () => (await inspect(redis, "k")).waiters === 2;
  let entered = 0;
  const serve = (name: string) =>
    trace.getTracer("test").startActiveSpan(name, async (span) => {
      await withLock(redis, "k", async () => {
        if (++entered === 1) await until("the others wait", othersWait);
      });
      span.end();
    });
  await Promise.all(["a", "b", "c"].map(serve));

  const finished = spans.getFinishedSpans();
  const nameOf = (id?: string) => finished.find((span) => span.spanContext().spanId === id)?.name;
  const paths = finished.map((span) => `${nameOf(span.parentSpanContext?.spanId)}/${span.name}`);
  assert.deepEqual(
    paths.filter((path) => path.includes("/lock ")).sort(),
    ["a", "b", "c"].flatMap((name) => [`${name}/lock acquisition`, `${name}/lock hold`]),
  );
  await meters.forceFlush();
  const points = exporter.getMetrics()[0]?.scopeMetrics[0]?.metrics[0]?.dataPoints ?? [];
  assert.deepEqual(
    points.map(({ attributes, value }) => [attributes.outcome, (value as Histogram).count]),
    [
      ["granted", 3],
      ["released", 3],
    ],
  );
});
