// Exports a held lock as a string, its handle, and resumes it. All languages use the same format.

import { isUtf8 } from "node:buffer";
import { LockError } from "../protocol/errors.js";
import type { Holder } from "../protocol/protocol.js";
import { call } from "../transport/call.js";
import type { Session } from "../transport/session.js";
import { reportFailure } from "./events.js";
import { Lease } from "./lease.js";
import { GONE } from "./release.js";
import { Term } from "./term.js";

const FORMAT = /^lock1\.[sq]\.[rf]\.([0-9a-f]{2})*\.([0-9a-f]{2})+(\.\d{1,16}){4}$/;

export async function exportLease(lease: Lease): Promise<string> {
  await lease.detach();
  const { holder, term, token } = lease;
  const kinds = [holder.isQuorum ? "q" : "s", term.isFixed ? "f" : "r"];
  const names = [holder.name, holder.owner].map((text) => Buffer.from(text).toString("hex"));
  const hold = term.holdLeft(lease.session.clock.now());
  const times = [term.ttl, hold, term.cap === Infinity ? 0 : term.cap];
  return ["lock1", ...kinds, ...names, token, ...times].join(".");
}

export async function resumeLease(session: Session, handle: string): Promise<Lease> {
  if (typeof handle !== "string" || !FORMAT.test(handle)) {
    throw new TypeError("handle must be a string that export() returned");
  }
  const [, where, kind, key = "", owner = "", ...numbers] = handle.split(".");
  const [token = 0, ttl = 0, hold = 0, cap = 0] = numbers.map(Number);
  if (!token || !ttl || hold > ttl || ![token, ttl, cap].every(Number.isSafeInteger)) {
    throw new RangeError("handle has a number that is out of range");
  }
  const holder = session.holder(textOf(key), textOf(owner), ttl);
  if (holder.isQuorum !== (where === "q")) {
    throw new TypeError(`handle needs ${where === "q" ? "a Quorum" : "a client, not a Quorum"}`);
  }

  const askedAt = session.clock.now();
  try {
    const lease = await takeOver(session, holder, token, { isFixed: kind === "f", hold, cap });
    lease.start(askedAt);
    return lease;
  } catch (error) {
    reportFailure(holder.name, session.clock.now() - askedAt, error);
    throw error;
  }
}

/** Renews the lease that a handle describes, or rejects with the code `lost`. */
async function takeOver(
  session: Session,
  holder: Holder,
  token: number,
  { isFixed, hold, cap }: { isFixed: boolean; hold: number; cap: number },
): Promise<Lease> {
  const { ttl } = holder;
  const reply = await call(session, holder.renew(token, ttl));
  const granted = holder.renewedFor(reply, ttl);
  if (granted === 0) {
    throw new LockError(
      "lost",
      `lock ${JSON.stringify(holder.key)} was lost before it was resumed: ${GONE}`,
    );
  }
  const term = new Term(ttl, isFixed, session.clock.now() + hold);
  if (cap > 0) term.noteUnanswered(cap);
  if (reply.attempts > 1 && !holder.isQuorum) term.noteUnanswered(ttl);
  term.start(reply.sent, granted);
  const lease = new Lease(session, holder, token, term);
  lease.throwIfNotHeld();
  return lease;
}

function textOf(hex: string): string {
  const bytes = Buffer.from(hex, "hex");
  if (!isUtf8(bytes)) throw new TypeError("handle has a key or owner that is not UTF-8");
  return bytes.toString();
}
