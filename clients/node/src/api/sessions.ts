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

// The ESM and the CommonJS build share their sessions through this global, so that `close` in one
// build reaches the waiters of the other. Raise the number when the interface of `Session` changes.
const SESSIONS = Symbol.for("redis-lock-client.sessions.7");
const shared = globalThis as { [SESSIONS]?: Sessions };
shared[SESSIONS] ??= { servers: new WeakMap(), quorums: new WeakMap() };
const { servers, quorums } = shared[SESSIONS];

const clock = new LazyClock();

export function sessionOf(client: Client | Quorum): ServerSession | QuorumSession {
  if (!isQuorum(client)) return serverSessionOf(client);
  const adapters = client.coordinators.map((each) => serverSessionOf(each).adapter);
  return quorums.getOrInsertComputed(client, () => new QuorumSession(adapters, clock));
}

/** Registers the session of a client that has its own adapter, such as a `MemoryServer`. */
export function setSession(client: Client, session: ServerSession): void {
  servers.set(client, session);
}

/** Avoids `instanceof`, because the ESM and the CommonJS build each have a `Quorum` class. */
function isQuorum(client: Client | Quorum): client is Quorum {
  return Array.isArray(Object(client).coordinators);
}

function serverSessionOf(client: Client): ServerSession {
  // Look up the client itself first. A MemoryServer forwards the private fields of its data client,
  // so `identityOf` would return that client, and the lock would be taken on a real server.
  let session = servers.get(client) ?? servers.get(identityOf(client));
  if (!session) {
    session = new ServerSession((events) => adapterOf(withoutView(client), events), clock);
    servers.set(identityOf(client), session);
  }
  session.adapter.checkInternals();
  return session;
}
