// Tests that the limit on requests in flight stays right after timeouts and outages.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ATTEMPT_TIMEOUT, IN_FLIGHT } from "../protocol/protocol.js";
import { Request } from "../transport/request.js";
import { ServerSession } from "../transport/server-session.js";
import { FakeClock, ScriptedAdapter, settle } from "./leases/fakes.js";

/** Creates a session whose requests all use the application's connection, as with node-redis. */
function setUp() {
  const clock = new FakeClock();
  const adapter = new ScriptedAdapter(clock, false);
  Object.assign(adapter, { bypass: "never" });
  const session = new ServerSession(() => adapter, clock);
  const send = (count: number) =>
    Array.from({ length: count }, (_, n) => {
      const request = new Request(["LOCK.INFO", `k${n}`], "acquire", Infinity, "single");
      void session.send(request);
      return request;
    });
  return { clock, adapter, send };
}

test("a reply after the timeout is passed on once, and makes no further room", async () => {
  const { clock, adapter, send } = setUp();
  const strays: unknown[] = [];
  const sent = clock.time;
  for (const request of send(1)) request.onStrayReply = (reply) => strays.push(reply);
  await clock.pass(sent + ATTEMPT_TIMEOUT);
  adapter.untaken.pop()?.answer({ reply: 7 });
  await settle();
  assert.deepEqual(strays, [{ sent, value: 7 }]);
  send(IN_FLIGHT + 1);
  assert.equal(adapter.untaken.length, IN_FLIGHT);
});

test("an outage fails any number of requests that wait, and leaves all the room", async () => {
  const { adapter, send } = setUp();
  const requests = send(20_000);
  const outage = new Error("connect ECONNREFUSED");
  Object.assign(adapter, { outage: () => outage });
  for (const sent of adapter.untaken.splice(0)) sent.answer({ broken: true });
  const replies = await Promise.all(requests.map(({ reply }) => reply));
  assert(replies.slice(IN_FLIGHT).every((reply) => reply?.error === outage));
  Object.assign(adapter, { outage: () => undefined });
  send(IN_FLIGHT + 1);
  assert.equal(adapter.untaken.length, IN_FLIGHT);
});
