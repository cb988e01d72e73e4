// Runs rounds with the Node.js libraries. ../workers.py describes the input and the output.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { acquire } from "redis-lock-client";
import { Mutex } from "redis-semaphore";
import Redlock, { ExecutionError } from "redlock5";

// For the locks that have no default lease.
const LEASE_MS = 30_000;

/** Each takes its connections, and returns a function that acquires a key and returns its release. */
const libraries = {
  "redis-lock": (redis) => async (key) => {
    const lock = await acquire(redis, key);
    return () => lock.release();
  },
  "redis-semaphore": (redis) => async (key) => {
    const mutex = new Mutex(redis, key);
    for (;;) {
      if (await mutex.tryAcquire()) return () => mutex.release();
    }
  },
  redlock(...nodes) {
    const redlock = new Redlock(nodes);
    return async (key) => {
      for (;;) {
        try {
          const lock = await redlock.acquire([key], LEASE_MS);
          return () => lock.release();
        } catch (error) {
          if (!(error instanceof ExecutionError)) throw error;
        }
      }
    };
  },
  "LOCK.QACQUIRE": (coordinator) => async (key) => {
    const [token] = await coordinator.call("LOCK.QACQUIRE", key, "node", LEASE_MS);
    assert(token > 0);
    return async () => assert.equal(await coordinator.call("LOCK.QRELEASE", key, "node"), 1);
  },
};

const now = () => Number(process.hrtime.bigint() / 1000n);

async function runRound(lock, key, clients, hold, end, deadline) {
  const times = Array.from({ length: clients }, () => []);
  let failures = 0;
  async function contend(own) {
    try {
      do {
        own.push(now());
        const release = await lock(key);
        own.push(now());
        if (hold) await sleep(hold / 1000);
        own.push(now());
        await release();
      } while (now() < end);
    } catch (error) {
      console.error(error);
      failures += 1;
    }
  }
  await Promise.race([Promise.all(times.map(contend)), sleep((deadline - now()) / 1000)]);
  return { times, failures };
}

const opened = {};
const connect = (port) => new Redis(Number(port), "127.0.0.1");
for await (const line of createInterface({ input: process.stdin })) {
  const [name, ports, key, ...numbers] = line.split("\t");
  opened[name + ports] ??= libraries[name](...ports.split(",").map(connect));
  console.log(JSON.stringify(await runRound(opened[name + ports], key, ...numbers.map(Number))));
}
process.exit();
