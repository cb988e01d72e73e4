// Every name of a Redis library that the package uses and the library does not promise to keep.
// Tested with ioredis 5.0 to 6.1, iovalkey 0.4 and node-redis 5.0 to 6.4.

import type { Socket } from "node:net";
import type { Client } from "./clients.js";
import type { AddressMap } from "./cluster.js";

export interface IoRedisInternals {
  /** Required: the database that `select()` chose, for the package's own connections. */
  readonly condition?: { readonly select: number };
  /** The same, while the client reconnects. */
  readonly prevCondition?: { readonly select: number };
  /** Required in a cluster: the nodes of each slot. */
  readonly slots?: string[][];
  /**
   * Without it, errors lack their cause, each request is a write of its own, and the package's
   * connections keep the process alive.
   */
  readonly stream?: Socket;
  /** Without it, ioredis 5 can be closed without failing its waiters. */
  readonly manuallyClosing?: boolean;
}

export interface IoRedisCommandInternals {
  /** Without it, a cluster redirects each command. */
  getKeys(): string[];
}

export interface NodeRedisInternals {
  /** Required since 6.1, which added key prefixes. */
  readonly _keyPrefix?: string | Buffer | undefined;
  /** The client behind a view. Without it, each view has a session of its own. */
  readonly _self?: Client;
  /** An own property of views only. */
  readonly _commandOptions?: unknown;
  /** Required in a cluster since 6.0: how to reach a node that the client does not know yet. */
  readonly _options?: { readonly nodeAddressMap?: AddressMap };
}

export interface NodeRedisSentinelInternals<Node> {
  /** Required: the connection to the primary, without the client's retries. */
  _execute<T>(isReadonly: boolean, task: (client: Node) => Promise<T>): Promise<T>;
}

export function checkIoRedis(
  client: IoRedisInternals & { status: string; isCluster: boolean },
): void {
  if (client.isCluster) need(Array.isArray(client.slots), "ioredis", "slots");
  else if (client.status === "ready") {
    need(client.condition?.select !== undefined, "ioredis", "condition.select");
  }
}

export function checkNodeRedis(client: object): void {
  if ("getSentinelNode" in client) need("_execute" in client, "node-redis", "_execute");
  // A client does not tell its version, but this public method came with 6.2.
  if (!("commandDocs" in client)) return;
  need("_keyPrefix" in client, "node-redis", "_keyPrefix");
  if (isCluster(client)) need("_options" in client, "node-redis", "_options");
}

export function isCluster(client: unknown): boolean {
  return "slots" in Object(client);
}

/** withAbortSignal() and its siblings in node-redis make a view of the client, often per call. */
export function identityOf(client: Client): Client {
  return (Object(client) as NodeRedisInternals)._self ?? client;
}

export function withoutView(client: Client): Client {
  const isView = Object.hasOwn(Object(client), "_commandOptions");
  return isView ? identityOf(client) : client;
}

function need(isThere: boolean, library: string, name: string): void {
  if (isThere) return;
  throw new TypeError(
    `this version of ${library} is not supported: without its ${name}, a lock could be taken in ` +
      "the wrong place. Upgrade redis-lock-client, or use a version that its README lists",
  );
}
