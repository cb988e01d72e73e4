// What a fleet member with redlock does, told by lines on its input. See ../fleets.py.

import { createInterface } from "node:readline";
import { Redis } from "ioredis";
import Redlock from "redlock";

const redis = new Redis({ host: "127.0.0.1", port: Number(process.env.REDIS_PORT) });
const impatient = new Redlock([redis], { retryCount: 0 });
const patient = new Redlock([redis], { retryCount: -1, retryDelay: 20, retryJitter: 10 });
let lock;

const actions = {
  async try(key, ttl) {
    lock = await impatient.lock(key, Number(ttl));
  },
  async wait(key, ttl) {
    lock = await patient.lock(key, Number(ttl));
  },
  async extend(_key, ttl) {
    lock = await lock.extend(Number(ttl));
  },
  async release() {
    await lock.unlock();
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [action, ...words] = line.split(" ");
  try {
    await actions[action](...words);
    console.log("yes");
  } catch (error) {
    if (!(error instanceof Redlock.LockError)) throw error;
    console.log("no");
  }
}
redis.disconnect();
