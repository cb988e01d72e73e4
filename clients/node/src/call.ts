import { TimeoutError } from "./errors.js";
import type { Link } from "./link.js";
import { ATTEMPT_TIMEOUT, type Command, explain, GRACE, type Reply } from "./protocol.js";
import { Request, type Retries } from "./transport.js";
import { before } from "./waiting.js";

/** Resolves to a reply that is no error, or rejects within a few seconds. */
export async function call(
  link: Link,
  command: Command,
  retries?: Retries,
): Promise<Reply & { readonly attempts: number }> {
  const until = performance.now() + ATTEMPT_TIMEOUT + GRACE;
  const request = new Request(command, "release", until, retries);
  const reply = await before(until, link.send(request));
  request.cancel();
  if (!reply)
    throw request.cause ?? new TimeoutError(`timeout waiting for the reply to ${command[0]}`);
  if (reply.error) throw explain(reply.error);
  return { ...reply, attempts: request.attempts };
}
