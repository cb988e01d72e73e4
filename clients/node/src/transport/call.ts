import { ATTEMPT_TIMEOUT, type Command, explain, GRACE, type Reply } from "../protocol/protocol.js";
import { Request, type Retries } from "./request.js";
import type { Session } from "./session.js";

/**
 * Sends a command and resolves to its reply. Rejects on an error reply, or if no reply comes within
 * a few seconds.
 */
export async function call(
  session: Session,
  command: Command,
  retries?: Retries,
): Promise<Reply & { readonly attempts: number }> {
  const until = session.clock.now() + ATTEMPT_TIMEOUT + GRACE;
  const request = new Request(command, "release", until, retries);
  const reply = await session.clock.before(until, session.send(request));
  request.cancel();
  if (!reply) throw request.cause ?? session.timeoutError(`waiting for the reply to ${command[0]}`);
  if (reply.error) throw explain(reply.error);
  return { ...reply, attempts: request.attempts };
}
