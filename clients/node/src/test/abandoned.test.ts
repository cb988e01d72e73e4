// Tests the limits on a quorum's repeated releases. The shared lease table tests their timing.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { createClient } from "redis";
import { PRIMARY } from "../adapters/adapter.js";
import { nodeRedisAdapter } from "../adapters/node-redis.js";
import { QuorumSession } from "../transport/quorum-session.js";
import { FakeClock, ScriptedAdapter, settle } from "./leases/fakes.js";

function abandon(count: number) {
  const clock = new FakeClock();
  const adapter = new ScriptedAdapter(clock, false);
  const session = new QuorumSession([adapter], clock);
  for (let n = 0; n < count; n++) session.abandoned.add(session.holder("k", `${n}`, 9000));
  /** Waits up to 2 s for the next batch of releases, answers them, and returns their owners. */
  async function nextBatch(): Promise<number[]> {
    await clock.pass(clock.now() + 2000, () => adapter.untaken.length > 0);
    const batch = adapter.untaken.splice(0);
    for (const sent of batch) sent.answer({ reply: -1 });
    await settle();
    return batch.map(({ text }) => Number(text.split(" ")[2]));
  }
  return { adapter, clock, session, nextBatch };
}

test("the newest attempts are released eight at a time, and a pause follows", async () => {
  const { nextBatch } = abandon(1100);
  for (let first = 1100 - 1024; first < 1100; first += 8) {
    const expected = Array.from({ length: 8 }, (_, n) => first + n);
    assert.deepEqual(await nextBatch(), expected);
  }
  assert.deepEqual(await nextBatch(), []);
  assert.equal((await nextBatch()).length, 8);
});

for (const closed of ["package", "client"]) {
  test(`closing the ${closed} ends the releases`, async () => {
    const { adapter, session, nextBatch } = abandon(20);
    assert.equal((await nextBatch()).length, 8);
    if (closed === "package") await session.close();
    else adapter.isClosed = () => true;
    assert.deepEqual(await nextBatch(), []);
  });

  test(`closing the ${closed} closes the connections of unanswered releases`, async () => {
    const { adapter, clock, session } = abandon(3);
    const open = adapter.open.bind(adapter);
    let closes = 0;
    adapter.open = () => ({ ...open(), close: () => closes++ });
    await clock.pass(clock.now() + 1000, () => false);
    assert.deepEqual([adapter.untaken.length, closes], [3, 0]);
    if (closed === "package") await session.close();
    else adapter.isClosed = () => true;
    await clock.pass(clock.now() + 200, () => false);
    assert.equal(closes, 3);
  });
}

test("node-redis can be closed while it connects", { timeout: 30_000 }, async (t) => {
  // An unanswered TLS handshake stands in for a host that drops packets.
  const silent = createServer().listen(0, "127.0.0.1");
  t.after(() => silent.close());
  await once(silent, "listening");
  const { port } = silent.address() as AddressInfo;
  const client = createClient({
    socket: { host: "127.0.0.1", port, tls: true, connectTimeout: 600_000 },
  });
  const connection = nodeRedisAdapter(client, { onReconnect() {}, onEnd() {} }).open(PRIMARY);
  const [socket] = await once(silent, "connection");
  t.after(() => socket.destroy());
  await once(socket, "data");
  connection.close();
  await once(socket, "close");
});
