// Lists every private field and method of a Redis library that the package uses. A client that
// lacks a required one is refused. Tested with ioredis 5.0 to 6.1, iovalkey 0.4 and node-redis 5.0
// to 6.4.

import type { Socket } from "node:net";
import type { Client } from "./clients.js";
import type { AddressMap } from "./cluster.js";

export interface IoRedisInternals {
  /**
   * Required. Holds the database that `select()` chose, which the package's own connections must
   * use.
   */
  readonly condition?: { readonly select: number };
  /** Holds the previous value of `condition` while the client reconnects. */
  readonly prevCondition?: { readonly select: number };
  /** Required in a cluster. Lists the nodes of each slot, with the primary first. */
  readonly slots?: string[][];
  /**
   * Optional. The client's socket. Without it, connection errors lack their cause, writes are not
   * batched, and the package's own connections keep the process alive.
   */
  readonly stream?: Socket;
  /**
   * Optional. Without this flag, closing an ioredis 5 client while it reconnects would leave its
   * waiters waiting.
   */
  readonly manuallyClosing?: boolean;
}

export interface IoRedisCommandInternals {
  /**
   * Optional. Tells a cluster client the command's keys. Without it, commands go to an arbitrary
   * node and are redirected.
   */
  getKeys(): string[];
}

export interface NodeRedisInternals {
  /** The client's key prefix. Required since node-redis 6.1, which added prefixes. */
  readonly _keyPrefix?: string | Buffer | undefined;
  /**
   * Optional. The real client behind a view, such as `withAbortSignal()` returns. Without it, each
   * view would get a session of its own.
   */
  readonly _self?: Client;
  /** Only a view has this as an own property, which tells views from real clients. */
  readonly _commandOptions?: unknown;
  /**
   * Required in a cluster since node-redis 6.0. Its address map says how to reach a node that the
   * client has not connected to yet.
   */
  readonly _options?: { readonly nodeAddressMap?: AddressMap };
}

export interface NodeRedisSentinelInternals<Node> {
  /**
   * Required. Runs `task` with the primary's client, on which commands bypass the Sentinel client's
   * retries.
   */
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
  // A client does not expose its version, so detect 6.2 and later by the public `commandDocs`.
  if (!("commandDocs" in client)) return;
  need("_keyPrefix" in client, "node-redis", "_keyPrefix");
  if (isCluster(client)) need("_options" in client, "node-redis", "_options");
}

export function isCluster(client: unknown): boolean {
  return "slots" in Object(client);
}

/**
 * Returns the real client behind a node-redis view. Methods such as `withAbortSignal()` create
 * views, often one per call, and all of them must share the client's session.
 */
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
