// Tests of MemoryServer and of locks on several keys that the shared scenarios cannot make.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import type { Redis } from "ioredis";
import {
  acquire,
  acquireAll,
  close,
  inspect,
  Quorum,
  tryAcquireAll,
  withLockAll,
} from "../index.js";
import { MemoryServer } from "../testing/memory-server.js";
import { until } from "./until.js";

const someoneWaits = (server: MemoryServer, key: string) =>
  until(`a waiter for ${key}`, async () => (await inspect(server, key)).waiters === 1);

test("two servers share nothing", async () => {
  const [first, second] = [new MemoryServer(), new MemoryServer()];
  const locks = [await acquire(first, "k"), await acquire(second, "k", { wait: 0 })];
  first.revoke("k");
  assert.deepEqual(
    locks.map(({ held }) => held),
    [false, true],
  );
});

test("a grant that is revoked on its way to the caller is lost when it arrives", async () => {
  const server = new MemoryServer();
  const pending = acquire(server, "k", { ttl: 3_600_000 });
  server.revoke("k");
  assert.equal((await pending).held, false);
});

test("a revoked key has aborted the signal of several keys, and those made from it", async () => {
  const server = new MemoryServer();
  for (const key of ["a", "b"]) {
    const lock = await acquireAll(server, ["a", "b"]);
    const derived = AbortSignal.any([lock.signal]);
    server.revoke(key);
    assert.equal(derived.reason?.code, "lost");
    await lock.release();
  }
});

test("a block with several keys fails if one was lost, and leaves no key", async () => {
  const server = new MemoryServer();
  for (const key of ["a", "b"]) {
    const block = async () => {
      await using _lock = await acquireAll(server, ["a", "b"]);
      server.revoke(key);
    };
    await assert.rejects(block, { code: "lost", message: new RegExp(`"${key}" was lost`) });
    assert.deepEqual(server.heldKeys(), []);
  }
});

test("what the server does not do fails with its name", async () => {
  const server = new MemoryServer();
  assert.throws(() => (server as unknown as Redis).get("k"), /MemoryServer does not run get/);
  await assert.rejects(server.sendCommand(["GET", "k"]), /MemoryServer does not run/);
  await assert.rejects(acquire(new Quorum([server]), "k"), /MemoryServer does not run/);
});

test("held locks and an outage keep no process alive", async () => {
  const program = `
    import { acquire } from "redis-lock-client";
    import { MemoryServer } from "redis-lock-client/testing";
    const server = new MemoryServer();
    const first = await acquire(server, "k");
    await Promise.all([acquire(server, "k"), first.release()]);
    server.setReachable(false);
    console.log(process.getActiveResourcesInfo().includes("Timeout"));`;
  const options = { cwd: new URL(".", import.meta.url), timeout: 25_000 };
  const words = ["--input-type=module", "-e", program];
  const { stdout } = await promisify(execFile)(process.execPath, words, options);
  assert.equal(stdout, "false\n");
});

test("several keys refuse what is no list of keys, and the options of other kinds", async () => {
  const server = new MemoryServer();
  await assert.rejects(acquireAll(server, []), /at least one key/);
  for (const keys of ["ab", ["a", 1], new Array(2), undefined]) {
    await assert.rejects(acquireAll(server, keys as string[]), /keys must be an array of strings/);
  }
  for (const options of [
    { shared: true },
    { limit: 2 },
    { renew: false },
    { holdAtLeast: 5 },
    { holdAtMost: 5 },
  ]) {
    const error = new RegExp(`^TypeError: ${Object.keys(options)}.* is for one key`);
    await assert.rejects(tryAcquireAll(server, ["a"], options as object), error);
  }
  assert.deepEqual(server.heldKeys(), []);
});

test("work under several keys gives its result, or fails with lost, and leaves no key", async () => {
  const server = new MemoryServer();
  const keys = ["\u{1f512}", "\uff5e", "b", "b"];
  const taken = await withLockAll(server, keys, ({ tokens }) => [...tokens.keys()]);
  assert.deepEqual(taken, ["b", "\uff5e", "\u{1f512}"]);
  const lose = () => server.revoke("\uff5e");
  await assert.rejects(withLockAll(server, keys, lose), { code: "lost" });
  assert.deepEqual(server.heldKeys(), []);
});

test("closing releases the earlier keys of a waiter at once", async () => {
  const server = new MemoryServer();
  server.occupy("b");
  const failure = assert.rejects(acquireAll(server, ["a", "b"]), { code: "closed" });
  await someoneWaits(server, "b");
  const closing = close(server);
  assert.deepEqual(server.heldKeys(), ["b"]);
  await Promise.all([closing, failure]);
});

test("a signal that aborts with the loss of another lock does not start the wait over", async () => {
  const server = new MemoryServer();
  const { signal } = await acquire(server, "outer");
  server.occupy("b");
  const failure = assert.rejects(acquireAll(server, ["a", "b"], { signal }), /"outer" was lost/);
  await someoneWaits(server, "b");
  server.revoke("outer");
  await failure;
  assert.deepEqual(server.heldKeys(), ["b"]);
});

test("a named owner starts over only when the server has nothing of its first pass", async () => {
  // Run this many times, because random pauses between retries decide which request arrives first.
  const passes = Array.from({ length: 20 }, async () => {
    const server = new MemoryServer();
    server.occupy("c");
    const pending = acquireAll(server, ["a", "b", "c"], { owner: "alice" });
    await someoneWaits(server, "c");
    server.setReachable(false);
    server.revoke("b");
    await sleep(400);
    server.revoke("c");
    server.setReachable(true);
    return (await pending).release();
  });
  assert.ok((await Promise.all(passes)).every(Boolean));
});

test("a signal ends a call that waits to start over", async () => {
  const server = new MemoryServer();
  const controller = new AbortController();
  server.occupy("c");
  const pending = acquireAll(server, ["a", "b", "c"], { signal: controller.signal });
  await someoneWaits(server, "c");
  server.setReachable(false);
  server.revoke("b");
  controller.abort(new Error("no longer wanted"));
  await assert.rejects(pending, /no longer wanted/);
  assert.ok(server.heldKeys().includes("a"), "the call waited for the end of the lease");
  server.setReachable(true);
  await until("the release", async () => !server.heldKeys().includes("a"));
});
