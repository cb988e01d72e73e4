import type { Client } from "../adapters/clients.js";
import { adapterOf } from "../adapters/detect.js";
import { identityOf, withoutView } from "../adapters/internals.js";
import { LazyClock } from "../transport/lazy-clock.js";
import { QuorumSession } from "../transport/quorum-session.js";
import { ServerSession } from "../transport/server-session.js";
import type { Quorum } from "./quorum.js";

interface Sessions {
  readonly servers: WeakMap<object, ServerSession>;
  readonly quorums: WeakMap<object, QuorumSession>;
}

// Shared by the ESM and the CommonJS build, so that `close` of one reaches the waiters of the other.
// The number has to change with the interface of `Session`.
const SESSIONS = Symbol.for("redis-lock-client.sessions.7");
const shared = globalThis as { [SESSIONS]?: Sessions };
shared[SESSIONS] ??= { servers: new WeakMap(), quorums: new WeakMap() };
const { servers, quorums } = shared[SESSIONS];

const clock = new LazyClock();

export function sessionOf(client: Client | Quorum): ServerSession | QuorumSession {
  if (!isQuorum(client)) return serverSessionOf(client);
  const adapters = client.coordinators.map((each) => serverSessionOf(each).adapter);
  let session = quorums.get(client);
  if (!session) {
    session = new QuorumSession(adapters, clock);
    quorums.set(client, session);
  }
  return session;
}

/** For a client that brings its own adapter. */
export function setSession(client: Client, session: ServerSession): void {
  servers.set(client, session);
}

/** Does without `instanceof`, since each build has its own class. */
function isQuorum(client: Client | Quorum): client is Quorum {
  return Array.isArray(Object(client).coordinators);
}

function serverSessionOf(client: Client): ServerSession {
  // A MemoryServer shows the private names of its data client, but must not lock there.
  let session = servers.get(client) ?? servers.get(identityOf(client));
  if (!session) {
    session = new ServerSession((events) => adapterOf(withoutView(client), events), clock);
    servers.set(identityOf(client), session);
  }
  session.adapter.checkInternals();
  return session;
}
