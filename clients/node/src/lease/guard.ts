import { codeOf, GUARD } from "../protocol/protocol.js";
import { call } from "../transport/call.js";
import type { Lease } from "./lease.js";
import { GONE, RESTARTED } from "./release.js";

/** Sends a command inside LOCK.GUARD, so that the server runs it only if the lock is still held. */
export async function guard(
  lease: Lease,
  command: string,
  keys: readonly string[],
  args: readonly (string | number | Buffer)[],
): Promise<unknown> {
  const { session, holder, token } = lease;
  if (holder.isQuorum) {
    throw new TypeError("a quorum cannot guard a command: check the token where the data is");
  }
  if (typeof command !== "string") throw new TypeError("command must be a string");
  if (!Array.isArray(keys) || !keys.every((key) => typeof key === "string")) {
    throw new TypeError("keys must be an array of strings");
  }
  if (!Array.isArray(args)) throw new TypeError("args must be an array");
  const prefixed = keys.map((key) => holder.prefix + key);
  const rest = arrange(command, prefixed, args);
  lease.throwIfNotHeld();
  try {
    return (await call(session, [GUARD, holder.key, `${token}`, command, ...rest], "single")).value;
  } catch (error) {
    const code = codeOf(error);
    if (code !== "NOTHELD" && code !== "RESTARTED") throw error;
    if (lease.check()) lease.lose(code === "RESTARTED" ? RESTARTED : GONE);
    throw lease.notHeldError();
  }
}

function arrange(command: string, keys: string[], args: readonly unknown[]): (string | Buffer)[] {
  if (!/^MSET(NX)?$/i.test(command)) return [...keys, ...args.map(encode)];
  if (keys.length !== args.length) {
    throw new TypeError(
      `${command} needs one value for each key, not ${args.length} for ${keys.length}`,
    );
  }
  return keys.flatMap((key, index) => [key, encode(args[index])]);
}

function encode(argument: unknown): string | Buffer {
  if (typeof argument === "string" || Buffer.isBuffer(argument)) return argument;
  if (typeof argument === "number") return `${argument}`;
  throw new TypeError(`args must be strings, numbers or Buffers, not ${typeof argument}`);
}
