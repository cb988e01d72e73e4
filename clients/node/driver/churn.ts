// One caller in the scenario of random schedules, which tries, acquires and extends locks at
// random.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, type Quorum, tryAcquire } from "redis-lock-client";

export interface Churn {
  seed: number;
  ms: number;
  pause: number;
  does: ("try" | "take" | "extend")[];
  busy: string;
  key: string;
}

const OPTIONS = { ttl: 30_000, failoverTimeout: 20_000 };

/** Runs random actions for `request.ms` milliseconds, and resolves to how many it ran. */
export async function churn(client: Client | Quorum, request: Churn): Promise<number> {
  const { seed, ms, pause, does, busy, key } = request;
  const random = generator(seed);
  const take = async (key: string) =>
    (await tryAcquire(client, key, OPTIONS)) ?? assert.fail(`${key} is free, but was busy`);
  const long = does.includes("extend") ? await take(`${key}:long`) : undefined;
  let lastToken = 0;
  const actions = {
    async try() {
      const lock = await tryAcquire(client, busy, OPTIONS);
      assert(!lock, `${busy} was granted with the token ${lock?.token}`);
    },
    async take() {
      const lock = await take(key);
      assert(lock.token > lastToken, `the token ${lock.token} follows ${lastToken}`);
      lastToken = lock.token;
      assert(await lock.release(), `${key} was lost`);
    },
    extend: () => long?.extend(OPTIONS.ttl),
  };
  const end = performance.now() + ms;
  let rounds = 0;
  do {
    await actions[does[Math.floor(random() * does.length)] ?? assert.fail("nothing to do")]();
    if (pause > 0) await sleep(random() * pause);
    rounds++;
  } while (performance.now() < end);
  if (long) assert(await long.release(), `${key}:long was lost`);
  return rounds;
}

/** Returns a seeded generator of numbers from 0 to 1, since `Math.random` cannot be seeded. */
function generator(seed: number): () => number {
  let state = seed;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
}
