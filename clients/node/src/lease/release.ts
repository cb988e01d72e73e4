import { confirms, type Holder, isTtlRefusal, type Reply } from "../protocol/protocol.js";
import { Request } from "../transport/request.js";
import type { Session } from "../transport/session.js";
import type { Term } from "./term.js";

export const GONE = "the server no longer has it";

export interface Loss {
  readonly reason: string;
  readonly cause?: unknown;
}

/**
 * Gives a lock back: at once, or at the end of its minimum hold. Resolves to why the lock counts as
 * lost, if it does, and no later than `until`.
 */
export function release(
  session: Session,
  holder: Holder,
  token: number,
  term: Term,
  until: number,
): Promise<Loss | undefined> {
  const now = session.clock.now();
  if (term.holdLeft(now) > 0) return releaseWithinHold(session, holder, token, term, until);
  // Not `clock.before`, whose further promise every free lock would pay for.
  return new Promise((resolve, reject) => {
    const request = newRelease(holder, token, term, until, now);
    const end = (reply: Reply | undefined) => {
      timer.cancel();
      if (reply?.error) reject(reply.error);
      else resolve(lossOf(holder, request, reply));
    };
    void session.send(request).then(end);
    const timer = session.clock.at(until, end);
  });
}

async function releaseWithinHold(
  session: Session,
  holder: Holder,
  token: number,
  term: Term,
  until: number,
): Promise<Loss | undefined> {
  const { clock } = session;
  let failures = 0;
  for (;;) {
    const now = clock.now();
    const hold = term.holdLeft(now);
    if (hold === 0) break;
    if (holder.isQuorum) {
      // If the lease is over by then, a token would make the coordinator count a loss.
      const command = holder.release(term.endsWithinMinimumHold ? null : token);
      // Its nodes never shorten a lease. A timer can be a millisecond early.
      clock.after(hold + 1, () =>
        session.send(new Request(command, "withdrawal", clock.now() + term.ttl)),
      );
      return undefined;
    }
    const request = new Request(holder.renew(token, hold), "release", until, "single");
    const reply = await clock.before(until, session.send(request));
    if (!reply && until > 0 && until < term.end) {
      // The caller's time is over. A request that comes late only keeps the lock longer.
      void session.send(new Request(request.command, "release", term.end));
    }
    // The server's limit has fallen. The lease stays as it is, and covers the hold.
    if (reply?.error && isTtlRefusal(reply.error)) return undefined;
    if (!reply?.error || !session.mayRetry(reply.error)) return lossOf(holder, request, reply);
    failures++;
    await clock.sleepUntil(Math.min(clock.now() + session.retryPause(failures), until));
  }
  const request = newRelease(holder, token, term, until, clock.now());
  const reply = await clock.before(until, session.send(request));
  // An attempt without a reply may have cut the lease to the hold, which has ended since.
  return failures > 0 && reply ? undefined : lossOf(holder, request, reply);
}

function newRelease(
  holder: Holder,
  token: number,
  term: Term,
  until: number,
  now: number,
): Request {
  const request = new Request(holder.release(token), "release", now + term.ttl);
  if (until > 0 && until < term.end) request.patience = until - now;
  return request;
}

function lossOf(holder: Holder, request: Request, reply: Reply | undefined): Loss | undefined {
  if (!reply) return { reason: "the lease expired during the release", cause: request.cause };
  if (reply.error) throw reply.error;
  // The nodes of a quorum do not remember that an earlier attempt has released the lock.
  if (confirms(reply) || (holder.isQuorum && request.attempts > 1)) return undefined;
  return { reason: GONE };
}
