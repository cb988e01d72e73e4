import { confirms, type Holder, isTtlRefusal, type Reply } from "../protocol/protocol.js";
import { Request } from "../transport/request.js";
import type { Session } from "../transport/session.js";
import type { Term } from "./term.js";

export const GONE = "the server no longer has it";
export const RESTARTED = "the server has restarted, and may have lost its guarded writes";

export interface Loss {
  readonly reason: string;
  readonly cause?: unknown;
}

/**
 * Frees a lock on the server, at once or at the end of its minimum hold. Resolves to undefined if
 * the lock was held to the end, and otherwise to the reason for its loss. It waits for the server
 * no longer than `until`.
 */
export async function release(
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
      // Leave out the token if the lease expires within the hold. Otherwise the coordinator would
      // find no lock for the token, and count a lost lease.
      const command = holder.release(term.endsWithinMinimumHold ? null : token);
      // A quorum's nodes never shorten a lease, so send the release when the hold is over. Add 1
      // ms, because a timer can fire that much early.
      clock.after(hold + 1, () =>
        session.send(new Request(command, "withdrawal", clock.now() + term.ttl)),
      );
      return undefined;
    }
    const request = new Request(holder.renew(token, hold), "release", until, "single");
    const reply = await clock.before(until, session.send(request));
    if (!reply && until > 0 && until < term.end) {
      // The caller's timeout has passed, so retry in the background. That is safe, because a late
      // renewal can only keep the lock for longer.
      void session.send(new Request(request.command, "release", term.end));
    }
    // The server's ttl limit was lowered below the rest of the hold. The current lease stays in
    // place and covers the hold, so the release counts as successful.
    if (reply?.error && isTtlRefusal(reply.error)) return undefined;
    if (!reply?.error || !session.mayRetry(reply.error)) return lossOf(holder, request, reply);
    failures++;
    await clock.sleepUntil(Math.min(clock.now() + session.retryPause(failures), until));
  }
  const request = sendRelease(session, holder, token, term, until, clock.now());
  const reply = await request.reply;
  // A failed attempt may still have shortened the lease to the minimum hold, which is now over. So
  // after a failure, a missing lock is no loss.
  return failures > 0 && reply ? undefined : lossOf(holder, request, reply);
}

/** Frees a lock that is past its minimum hold. `lossOf` reads the reply, which comes by `until`. */
export function sendRelease(
  session: Session,
  holder: Holder,
  token: number,
  term: Term,
  until: number,
  now: number,
): Request {
  const request = new Request(holder.release(token), "release", now + term.ttl);
  if (until > 0 && until < term.end) request.patience = until - now;
  void session.send(request, now);
  request.waitUntil(session.clock, until);
  return request;
}

export function lossOf(
  holder: Holder,
  request: Request,
  reply: Reply | undefined,
): Loss | undefined {
  if (!reply) return { reason: "the lease expired during the release", cause: request.cause };
  if (reply.error) throw reply.error;
  // A quorum's nodes do not remember releases. If a retry finds no lock, an earlier attempt may
  // have released it, so that is no loss.
  if (confirms(reply) || (holder.isQuorum && request.attempts > 1)) return undefined;
  return { reason: GONE };
}
