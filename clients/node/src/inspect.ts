import { call } from "./call.js";
import type { Client } from "./clients.js";
import { decodeInfo, type Grant, type LockInfo } from "./info.js";
import { linkOf } from "./links.js";
import { confirms } from "./protocol.js";
import type { Quorum } from "./quorum/quorum.js";

/** Asks the server who holds a lock. */
export async function inspect(client: Client | Quorum, key: string): Promise<LockInfo> {
  if (typeof key !== "string") throw new TypeError("key must be a string");
  const link = linkOf(client);
  return decodeInfo(key, (await call(link, link.claim(key, "", 0).info())).value);
}

/** Ends one of the grants that `inspect` showed. Resolves to false if it has ended already. */
export async function forceRelease(client: Client | Quorum, grant: Grant): Promise<boolean> {
  if (typeof grant?.key !== "string" || typeof grant.owner !== "string" || !(grant.holds > 0)) {
    throw new TypeError("grant must be one of the grants that inspect() returned");
  }
  const link = linkOf(client);
  const claim = link.claim(grant.key, grant.owner, 0);
  for (let released = 0; released < grant.holds; released++) {
    if (!confirms(await call(link, claim.forceRelease(grant.token)))) return released > 0;
  }
  return true;
}
