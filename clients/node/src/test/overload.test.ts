// When the warning "renewals are falling behind" is logged, on one server and on a quorum.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { IN_FLIGHT } from "../protocol/protocol.js";
import { QuorumSession } from "../transport/quorum-session.js";
import { Request } from "../transport/request.js";
import { ServerSession } from "../transport/server-session.js";
import { FakeClock, ScriptedAdapter, settle } from "./leases/fakes.js";

process.removeAllListeners("warning");

const TTL = 9000;

function setUp(t: TestContext, isQuorum: boolean) {
  const clock = new FakeClock();
  const adapter = new ScriptedAdapter(clock, false);
  const session = isQuorum
    ? new QuorumSession([adapter], clock)
    : new ServerSession(() => adapter, clock);
  const warnings: string[] = [];
  const note = ({ message }: Error) => warnings.push(message);
  process.on("warning", note);
  t.after(() => process.off("warning", note));
  return {
    warnings,
    /** Sends as many renewals as fit into so many round trips. */
    renew(roundTrips: number, ttl = TTL) {
      for (let n = 0; n < roundTrips * (isQuorum ? 64 : IN_FLIGHT); n++) {
        const request = new Request(["LOCK.RENEW", `k${n}`], "renewal", Infinity, "single");
        request.lease = ttl;
        void session.send(request);
      }
    },
    /** Answers all requests in flight after each delay, or breaks their connections. */
    async answer(delays: number[], answer: object = { reply: 1 }) {
      for (const delay of delays) {
        await settle();
        clock.time += delay;
        for (const sent of adapter.untaken.splice(0)) sent.answer(answer);
        await settle();
      }
    },
  };
}

for (const isQuorum of [false, true]) {
  const where = isQuorum ? "on a quorum" : "on a server";

  test(`${where}, a slow link is logged once per backlog`, async (t) => {
    const { warnings, renew, answer } = setUp(t, isQuorum);
    for (const round of [1, 2]) {
      renew(5);
      await answer([600, 600]);
      assert.equal(warnings.length, round - 1);
      await answer([600, 600, 600]);
      assert.equal(warnings.length, round);
    }
    assert.match(`${warnings}`, /^renewals are falling behind, locks may be lost: .* 1800 ms/);
  });

  test(`${where}, a stall or an outage is not logged, even afterwards`, async (t) => {
    const { warnings, renew, answer } = setUp(t, isQuorum);
    renew(4);
    await answer([10, 1900, 10, 10]);
    renew(6);
    await answer([900, 900, 900], { broken: true });
    await answer([10, 10, 10]);
    assert.deepEqual(warnings, []);
  });

  test(`${where}, a link that stays slow after a stall is logged`, async (t) => {
    const { warnings, renew, answer } = setUp(t, isQuorum);
    renew(4);
    await answer([1900, 500, 500]);
    assert.equal(warnings.length, 1);
  });

  test(`${where}, a short lease behind long ones is logged before its turn`, async (t) => {
    const { warnings, renew, answer } = setUp(t, isQuorum);
    renew(6, 100 * TTL);
    renew(1);
    await answer([600, 600, 600]);
    assert.equal(warnings.length, 1);
  });
}
