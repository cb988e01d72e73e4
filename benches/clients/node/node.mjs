// Runs rounds with the Node.js libraries. ../workers.py describes the input and the output.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { acquire, Quorum } from "redis-lock-client";
import { Mutex } from "redis-semaphore";
import Redlock, { ExecutionError } from "redlock5";

// For the locks that have no default lease.
const LEASE_MS = 30_000;
const QUORUM_TTL_MS = 6000;

const ours = (client, options) => async (key) => {
  const lock = await acquire(client, key, options);
  return async () => assert(await lock.release(), "the lock was lost");
};

/** Each takes its connections, and returns a function that acquires a key and returns its release. */
const libraries = {
  "redis-lock": ours,
  quorum: (coordinator) => ours(new Quorum([coordinator]), { ttl: QUORUM_TTL_MS }),
  "bare-commands"(redis) {
    let ids = 0;
    return async (key) => {
      const id = String(ids++).padStart(32, "0");
      const token = await redis.call("LOCK.ACQUIRE", key, id, LEASE_MS, "REQID", id);
      return async () => assert((await redis.call("LOCK.RELEASE", key, id, "TOKEN", token)) === 1);
    };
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
};

const now = () => Number(process.hrtime.bigint() / 1000n);

async function runRound(lock, key, clients, hold, end, deadline) {
  const times = Array.from({ length: clients }, () => []);
  let failures = 0;
  async function contend(own, client) {
    const ownKey = key.replace("#", client);
    try {
      do {
        own.push(now());
        const release = await lock(ownKey);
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
