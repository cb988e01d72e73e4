// How often a lock passes from one worker to the next: of a process whose workers share one connection, and of the
// same process with a connection for each lock.
//
// usage: node sharing.mjs PORT SERVER-NAME
//
// Both take turns on the server. It fails unless the shared connection is at least LEAST times as fast.

import { Redis } from "ioredis";
import { acquire } from "redis-lock-client";

const SMOKE = "REDIS_LOCK_SMOKE" in process.env;
const WORKERS = 20;
const ROUNDS = SMOKE ? 1 : 11;
const HANDOVERS = SMOKE ? 40 : 1000;
const LEAST = 3;
const LEASE_MS = 30_000;

// Has all workers take the lock, one after the other, and gives how often it was in a second.
async function rate(take) {
  let left = HANDOVERS;
  const start = performance.now();
  const work = async (worker) => {
    while (left-- > 0) await take(worker);
  };
  await Promise.all(Array.from({ length: WORKERS }, (_, worker) => work(worker)));
  return (HANDOVERS / (performance.now() - start)) * 1000;
}

const median = (values) => values.toSorted((one, other) => one - other)[values.length >> 1];

async function compare(port, server) {
  const shared = new Redis(port);
  try {
    const ways = {
      "one connection": async () => {
        const lock = await acquire(shared, "bench", { ttl: LEASE_MS });
        await lock.release();
      },
      "a connection for each lock": async (worker) => {
        const own = new Redis(port);
        await own.call("LOCK.ACQUIRE", "bench", `worker-${worker}`, LEASE_MS, "BLOCK", 0);
        await own.call("LOCK.RELEASE", "bench", `worker-${worker}`);
        own.disconnect();
      },
    };
    const rates = Object.fromEntries(Object.keys(ways).map((name) => [name, []]));
    for (const take of Object.values(ways)) await rate(take);
    for (let round = 0; round < ROUNDS; round += 1) {
      for (const [name, take] of Object.entries(ways)) rates[name].push(await rate(take));
    }
    const [one, each] = Object.values(rates);
    const ratio = median(one.map((value, round) => value / each[round]));
    for (const [name, values] of Object.entries(rates)) {
      console.log(`${median(values).toFixed(0).padStart(8)} a second, ${name}`);
    }
    console.log(`${ratio.toFixed(1).padStart(8)} times as fast: ${server}`);
    return ratio;
  } finally {
    shared.disconnect();
  }
}

const [port, server] = process.argv.slice(2);
if ((await compare(Number(port), server)) < LEAST && !SMOKE) process.exitCode = 1;
