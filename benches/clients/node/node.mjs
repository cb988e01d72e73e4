// Locks of Node libraries, as ../python/locks.py has them: node.mjs WAY SERVER... The servers are URLs.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { acquire } from "redis-lock-client";
import Redlock4 from "redlock4";
import Redlock5 from "redlock5";

const KEY = "bench";
const LEASE_MS = 10_000;
const [way, ...urls] = process.argv.slice(2);
const servers = urls.map((url) => new Redis(url));

async function commands(acquire, release) {
  // The token, or a list that begins with it.
  const granted = await servers[0].call(acquire, KEY, "node", LEASE_MS);
  if (!([granted].flat()[0] > 0)) throw new Error(`${granted}`);
  return async () => {
    const released = await servers[0].call(release, KEY, "node");
    if (released !== 1) throw new Error(`${released}`);
  };
}

/** Each takes a lock, and gives what releases it. */
const ways = {
  module: () => () => commands("LOCK.ACQUIRE", "LOCK.RELEASE"),
  quorum: () => () => commands("LOCK.QACQUIRE", "LOCK.QRELEASE"),
  package: () => async () => {
    const lock = await acquire(servers[0], KEY);
    return () => lock.release();
  },
  redlock4() {
    const redlock = new Redlock4(servers);
    return async () => {
      const lock = await redlock.lock(KEY, LEASE_MS);
      return () => lock.unlock();
    };
  },
  redlock5() {
    const redlock = new Redlock5(servers);
    return async () => {
      const lock = await redlock.acquire([KEY], LEASE_MS);
      return () => lock.release();
    };
  },
};
const take = ways[way]();

async function contend(waiters, until) {
  const events = [];
  const now = () => Math.round((performance.timeOrigin + performance.now()) * 1000);
  const waitInTurns = async (waiter) => {
    for (;;) {
      events.push(waiter, now());
      let release;
      // Some give up after a while. Whoever needs the lock asks again.
      while (!release) release = await take().catch(() => undefined);
      events.push(waiter, now());
      await release().catch(() => undefined);
    }
  };
  for (let waiter = 0; waiter < waiters; waiter += 1) waitInTurns(waiter);
  await sleep((until - now()) / 1000);
  process.stdout.write(`${events.join(" ")}\n`, () => process.exit());
}

for await (const line of createInterface({ input: process.stdin })) {
  const [count, until] = line.split(" ").map(Number);
  if (until) await contend(count, until);
  const start = process.hrtime.bigint();
  for (let left = count; left > 0; left -= 1) await (await take())();
  console.log(String(process.hrtime.bigint() - start));
}
servers.forEach((server) => server.disconnect());
