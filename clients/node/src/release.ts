import { setTimeout as sleep } from "node:timers/promises";
import type { Link } from "./link.js";
import { type Claim, confirms, type Reply } from "./protocol.js";
import type { Term } from "./term.js";
import { type Priority, Request } from "./transport.js";
import { before, timerAt } from "./waiting.js";

export const GONE = "the server no longer has it";

interface Loss {
  readonly reason: string;
  readonly cause?: unknown;
}

/**
 * Gives a lock back: at once, or at the end of its minimum hold. Resolves to why the lock counts as
 * lost, if it does, and no later than `until`.
 */
export async function release(
  link: Link,
  claim: Claim,
  token: number,
  term: Term,
  until: number,
): Promise<Loss | undefined> {
  const newRelease = (priority: Priority) =>
    new Request(claim.release(token), priority, performance.now() + term.ttl);
  let failures = 0;
  for (;;) {
    const now = performance.now();
    const hold = term.holdLeft(now);
    if (hold === 0) break;
    if (claim.isQuorum) {
      // Its nodes never shorten a lease. A timer can be a millisecond early.
      timerAt(now + hold + 1, () => link.send(newRelease("withdrawal"))).unref();
      return undefined;
    }
    const request = new Request(claim.renew(token, hold), "release", until, "single");
    const reply = await before(until, link.send(request));
    if (!reply?.error || !link.mayRetry(reply.error)) return lossOf(claim, request, reply);
    failures++;
    await sleep(Math.max(Math.min(link.retryPause(failures), until - performance.now()), 0));
  }
  const request = newRelease("release");
  const reply = await before(until, link.send(request));
  // An attempt without a reply may have cut the lease to the hold, which has ended since.
  return failures > 0 && reply ? undefined : lossOf(claim, request, reply);
}

function lossOf(claim: Claim, request: Request, reply: Reply | undefined): Loss | undefined {
  if (!reply) return { reason: "the lease expired during the release", cause: request.cause };
  if (reply.error) throw reply.error;
  // The nodes of a quorum do not remember that an earlier attempt has released the lock.
  if (confirms(reply) || (claim.isQuorum && request.attempts > 1)) return undefined;
  return { reason: GONE };
}
