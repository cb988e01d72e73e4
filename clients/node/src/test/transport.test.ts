// Tests that the limit on requests in flight stays right after timeouts and outages.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Connection } from "../adapters/adapter.js";
import { ATTEMPT_TIMEOUT, IN_FLIGHT, LOOKUP_INTERVAL } from "../protocol/protocol.js";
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

test("replacing a connection does not hide the failure that led to it", async () => {
  const clock = new FakeClock();
  const adapter = new ScriptedAdapter(clock, false);
  const inFlight: ((error: Error) => void)[] = [];
  const open = (): Connection => ({
    broken: new Promise(() => {}),
    send: () => new Promise((_, reject) => inFlight.push(reject)),
    subscribe: async () => {},
    close() {
      for (const reject of inFlight.splice(0)) reject(new Error("Connection is closed."));
    },
  });
  Object.assign(adapter, { bypass: "always", open });
  const session = new ServerSession(() => adapter, clock);
  const start = clock.time;
  const request = new Request(["LOCK.INFO", "a"], "release", Infinity);
  void session.send(request);
  const refusal = new Error("NOREPLICAS Not enough good replicas to write.");
  inFlight.pop()?.(refusal);
  await settle();
  await clock.pass(start + LOOKUP_INTERVAL);
  assert.equal(inFlight.length, 1, "the retry is waiting for its reply");

  void session.send(new Request(["LOCK.INFO", "b"], "release", Infinity));
  await settle();
  await clock.pass(start + LOOKUP_INTERVAL * 1.5);
  assert.equal(request.attempts, 3);
  assert.equal(request.cause, refusal);
});
