// Tests of the ids in copies of a process, and beside an application's mocks of the clock.

import assert from "node:assert/strict";
import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import { test } from "node:test";
import { randomId } from "../protocol/protocol.js";

const ID = /^[0-9a-f]{32}$/;

/** Loads the module anew, with state of its own. */
async function loadCopy(name: string): Promise<() => string> {
  const copy = (await import(`../protocol/protocol.js?${name}`)) as { randomId: () => string };
  return copy.randomId;
}

test("copies of a process with the same random bytes get different ids", async (t) => {
  const randomBytes = t.mock.method(crypto, "randomBytes", (size: number) => Buffer.alloc(size));
  syncBuiltinESMExports();
  t.after(() => {
    randomBytes.mock.restore();
    syncBuiltinESMExports();
  });
  const first = (await loadCopy("first"))();
  const second = (await loadCopy("second"))();
  assert.equal(randomBytes.mock.callCount(), 2);
  assert.match(first, ID);
  assert.match(second, ID);
  assert.notEqual(first, second);
});

test("an id calls no clock that a test has mocked", (t) => {
  const clocks = [
    t.mock.method(process, "hrtime"),
    t.mock.method(Date, "now"),
    t.mock.method(performance, "now"),
  ];
  randomId();
  assert.deepEqual(
    clocks.map((clock) => clock.mock.callCount()),
    [0, 0, 0],
  );
});

const MOCKS: Record<string, unknown> = {
  "stands still": () => [1, 999_999_999],
  "returns nothing": () => undefined,
  "has only bigint": { bigint: () => 5n },
};

for (const [name, mock] of Object.entries(MOCKS)) {
  test(`ids differ if a clock that was mocked before the import ${name}`, async (t) => {
    const { hrtime } = process;
    Object.assign(process, { hrtime: mock });
    t.after(() => Object.assign(process, { hrtime }));
    const ids = Array.from({ length: 200 }, await loadCopy(name));
    assert.equal(new Set(ids.filter((id) => ID.test(id))).size, ids.length);
  });
}
