// Runs the reply table, as clients/conformance/README.md describes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { decodeInfo } from "../protocol/info.js";
import { codeOf } from "../protocol/protocol.js";
import { MemoryAdapter } from "../testing/memory-adapter.js";
import { FakeClock } from "./leases/fakes.js";

interface Step {
  pass?: number;
  request: string;
  times?: number;
  reply?: number | string | null;
  error?: string;
  info?: object;
}

const file = new URL("../../../conformance/replies.json", import.meta.url);
const table: { cases: { name: string; steps: Step[] }[] } = JSON.parse(readFileSync(file, "utf8"));

async function check(server: MemoryAdapter, step: Step, text: string, tokens: Map<string, number>) {
  const pending = server.send(text.split(" ").map((word) => `${tokens.get(word) ?? word}`));
  if (step.error) return assert.rejects(pending, (error) => codeOf(error) === step.error);
  const reply = await pending;
  if (step.info) {
    const { grants, shared, waiters } = decodeInfo("", reply);
    const holders = grants.map(({ owner }) => owner).sort();
    return assert.deepEqual({ holders, shared, waiters }, step.info);
  }
  if (typeof step.reply !== "string") return assert.equal(reply, step.reply);
  if (!tokens.has(step.reply)) {
    assert(Number(reply) > Math.max(0, ...tokens.values()), `${reply} is no new token`);
    tokens.set(step.reply, Number(reply));
  }
  assert.equal(reply, tokens.get(step.reply));
}

for (const { name, steps } of table.cases) {
  test(name, async () => {
    const clock = new FakeClock();
    const server = new MemoryAdapter(clock);
    const tokens = new Map<string, number>();
    for (const step of steps) {
      if (step.pass) {
        await clock.pass(clock.now() + step.pass);
        continue;
      }
      for (let number = 1; number <= (step.times ?? 1); number++) {
        await check(server, step, step.request.replace("#", `${number}`), tokens).catch((cause) => {
          throw new Error(`${JSON.stringify(step)}: ${cause.message}`, { cause });
        });
      }
    }
  });
}
