// The Node.js code of docs/reference/migrating.md: old and new programs work at the same time, and no piece of their work
// is lost.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { acquire, acquireAll, withLockAll } from "redis-lock-client";
import Redlock from "redlock";
import Redlock5 from "redlock-5";

const ORDERS = 10;
const redis = new Redis({ host: "127.0.0.1", port: Number(process.env.REDIS_PORT) });
// Clients in the queue of the module go first, so this one tries for longer than by default.
const redlock = new Redlock([redis], { retryCount: -1 });
const redlock5 = new Redlock5([redis], { retryCount: -1 });

/** Loses an order that somebody else ships meanwhile. */
async function ship(name) {
  const shipped = Number(await redis.get(`shipped:${name}`));
  await redis.set(`shipped:${name}`, shipped + 1);
}

async function withRedlock(name) {
  const lock = await redlock.lock(name, 30_000);
  try {
    await ship(name);
  } finally {
    await lock.unlock();
  }
}

async function withPackage(name) {
  const lock = await acquire(redis, name, { ttl: 30_000, renew: false });
  try {
    await ship(name);
  } finally {
    await lock.release();
  }
}

async function transfer(payer, _payee, signal) {
  assert(!signal.aborted);
  await ship(payer);
}

async function withRedlock5(payer, payee) {
  await redlock5.using([payer, payee], 30_000, (signal) => transfer(payer, payee, signal));
}

async function withSeveralKeys(payer, payee) {
  await withLockAll(redis, [payer, payee], ({ signal }) => transfer(payer, payee, signal), {
    ttl: 30_000,
  });
}

async function withAcquireAll(payer, payee) {
  const lock = await acquireAll(redis, [payer, payee], { ttl: 30_000 });
  try {
    await transfer(payer, payee, lock.signal);
  } finally {
    await lock.release();
  }
}

async function work(way) {
  for (let left = ORDERS; left > 0; left -= 1) await way("node", "node:payee");
}

const ways = [withRedlock, withPackage, withRedlock, withPackage];
ways.push(withRedlock5, withSeveralKeys, withAcquireAll);
await Promise.all(ways.map(work));
assert.equal(Number(await redis.getdel("shipped:node")), ORDERS * ways.length);
redis.disconnect();
