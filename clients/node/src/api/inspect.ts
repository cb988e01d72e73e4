import type { Client } from "../adapters/clients.js";
import { decodeInfo, type Grant, type LockInfo } from "../protocol/info.js";
import { confirms } from "../protocol/protocol.js";
import { call } from "../transport/call.js";
import type { Quorum } from "./quorum.js";
import { sessionOf } from "./sessions.js";

/** Asks the server who holds a lock. */
export async function inspect(client: Client | Quorum, key: string): Promise<LockInfo> {
  if (typeof key !== "string") throw new TypeError("key must be a string");
  const session = sessionOf(client);
  return decodeInfo(key, (await call(session, session.holder(key, "", 0).info())).value);
}

/**
 * Releases another holder's grant, as listed by `inspect`. Resolves to false if that grant has
 * already ended.
 */
export async function forceRelease(client: Client | Quorum, grant: Grant): Promise<boolean> {
  if (typeof grant?.key !== "string" || typeof grant.owner !== "string" || !(grant.holds > 0)) {
    throw new TypeError("grant must be one of the grants that inspect() returned");
  }
  const session = sessionOf(client);
  const holder = session.holder(grant.key, grant.owner, 0);
  for (let released = 0; released < grant.holds; released++) {
    if (!confirms(await call(session, holder.forceRelease(grant.token)))) return released > 0;
  }
  return true;
}
