import type { Client } from "./clients.js";
import { QuorumLink } from "./quorum/link.js";
import type { Quorum } from "./quorum/quorum.js";
import { ServerLink } from "./server-link.js";

interface Links {
  readonly servers: WeakMap<object, ServerLink>;
  readonly quorums: WeakMap<object, QuorumLink>;
}

// Shared by the ESM and the CommonJS build, so that `close` of one reaches the waiters of the other.
// The number has to change with the interface of `Link`.
const LINKS = Symbol.for("redis-lock-client.links.2");
const shared = globalThis as { [LINKS]?: Links };
shared[LINKS] ??= { servers: new WeakMap(), quorums: new WeakMap() };
const { servers, quorums } = shared[LINKS];

export function linkOf(client: Client | Quorum): ServerLink | QuorumLink {
  if (!isQuorum(client)) return serverLinkOf(client);
  let link = quorums.get(client);
  if (!link) {
    link = new QuorumLink(client.coordinators.map((each) => serverLinkOf(each).adapter));
    quorums.set(client, link);
  }
  return link;
}

/** Does without `instanceof`, since each build has its own class. */
function isQuorum(client: Client | Quorum): client is Quorum {
  return Array.isArray(Object(client).coordinators);
}

function serverLinkOf(client: Client): ServerLink {
  // withAbortSignal() and its siblings in node-redis make a view of the client, often per call.
  const base: Client = Object(client)._self ?? client;
  let link = servers.get(base);
  if (!link) {
    const isView = base !== client && Object.hasOwn(client, "_commandOptions");
    link = new ServerLink(isView ? base : client);
    servers.set(base, link);
  }
  return link;
}
