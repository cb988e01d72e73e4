// Tests of the ids in copies of a process, and beside an application's mocks of the clock.

import assert from "node:assert/strict";
import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import perfHooks from "node:perf_hooks";
import { type TestContext, test } from "node:test";
import { randomId } from "../protocol/protocol.js";

const ID = /^[0-9a-f]{32}$/;

/** Loads the module anew, with state of its own. */
async function loadCopy(name: string): Promise<() => string> {
  const copy = (await import(`../protocol/protocol.js?${name}`)) as { randomId: () => string };
  return copy.randomId;
}

/** Replaces the `performance` of `node:perf_hooks` until the test ends. */
function mockPerformance(t: TestContext, mock: object): void {
  const { performance } = perfHooks;
  const install = (value: object) => {
    Object.assign(perfHooks, { performance: value });
    syncBuiltinESMExports();
  };
  install(mock);
  t.after(() => install(performance));
}

test("copies of a process with the same random bytes get different ids", async (t) => {
  const randomBytes = t.mock.method(crypto, "randomBytes", (size: number) => Buffer.alloc(size));
  syncBuiltinESMExports();
  t.after(() => {
    randomBytes.mock.restore();
    syncBuiltinESMExports();
  });
  // Copies of a snapshot share one import, and make their next ids from the same random digits.
  const makeId = await loadCopy("snapshot");
  const [first, second] = [makeId(), makeId()];
  assert.equal(randomBytes.mock.callCount(), 1);
  assert.match(first, ID);
  assert.match(second, ID);
  assert.notEqual(first, second);
});

test("an id calls no clock that a test has mocked, before or after the import", async (t) => {
  const clocks = [
    t.mock.method(process.hrtime, "bigint"),
    t.mock.method(process, "hrtime"),
    t.mock.method(process, "uptime"),
    t.mock.method(Date, "now"),
    t.mock.method(performance, "now"),
  ];
  const makers = [randomId, await loadCopy("mocked")];
  for (const clock of clocks) clock.mock.resetCalls();
  for (const makeId of makers) makeId();
  assert.deepEqual(
    clocks.map((clock) => clock.mock.callCount()),
    [0, 0, 0, 0, 0],
  );
});

const BROKEN_CLOCKS = {
  "lacks nodeTiming": { now: () => 5 },
  "has NaN as duration": { nodeTiming: { duration: Number.NaN } },
};

for (const [fault, mock] of Object.entries(BROKEN_CLOCKS)) {
  test(`ids differ if performance ${fault}`, async (t) => {
    mockPerformance(t, mock);
    const ids = Array.from({ length: 200 }, await loadCopy(fault));
    assert.equal(new Set(ids.filter((id) => ID.test(id))).size, ids.length);
  });
}
