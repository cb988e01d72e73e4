// Follows the README's advice to write `return await work()` where a block releases the lock.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { after, before, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Redis } from "ioredis";
import { acquire, tryAcquire, withLock } from "../index.js";
import { Server } from "./server.js";

type Work = () => Promise<void>;
type Caller = (key: string, work: Work) => Promise<void>;

let server: Server;
let redis: Redis;

before(async () => {
  server = await Server.start();
  redis = new Redis(server.port);
});

after(async () => {
  redis.disconnect();
  await server.stop();
});

const FORMS: Record<string, { awaited: Caller; plain: Caller }> = {
  "await using": {
    async awaited(key, work) {
      await using _lock = await acquire(redis, key);
      return await work();
    },
    async plain(key, work) {
      await using _lock = await acquire(redis, key);
      return work();
    },
  },
  "try and finally": {
    async awaited(key, work) {
      const lock = await acquire(redis, key);
      try {
        return await work();
      } finally {
        await lock.release();
      }
    },
    async plain(key, work) {
      const lock = await acquire(redis, key);
      try {
        return work();
      } finally {
        await lock.release();
      }
    },
  },
};

/** Has the caller increment a counter, and runs `meanwhile` between that read and its write. */
async function updateAround(caller: Caller, key: string, meanwhile: Work): Promise<void> {
  const steps = new EventEmitter();
  const hasRead = once(steps, "read");
  const call = caller(key, async () => {
    const count = Number(await redis.get(`${key}:count`));
    steps.emit("read");
    await once(steps, "write");
    await redis.set(`${key}:count`, count + 1);
  });
  await Promise.race([hasRead, call]);
  // A caller that does not await its work has sent its release by the next turn.
  await nextTurn();
  try {
    await meanwhile();
  } finally {
    steps.emit("write");
    await call;
  }
}

async function incrementUnderLock(key: string): Promise<void> {
  await withLock(redis, key, () => redis.incr(`${key}:count`), { wait: 60_000 });
}

for (const [form, { awaited, plain }] of Object.entries(FORMS)) {
  test(`with ${form}, return await holds the lock until the work ends`, async () => {
    const key = `${form}:awaited`;
    await updateAround(awaited, key, async () => {
      await using rival = await tryAcquire(redis, key);
      assert(rival === null, "the lock is free during the work");
    });
    await incrementUnderLock(key);
    assert.equal(await redis.get(`${key}:count`), "2");
  });

  test(`with ${form}, a plain return loses an update`, async () => {
    const key = `${form}:plain`;
    await updateAround(plain, key, () => incrementUnderLock(key));
    assert.equal(await redis.get(`${key}:count`), "1");
  });
}
