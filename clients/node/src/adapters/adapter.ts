import type { Command } from "../protocol/protocol.js";

/** The server name for a client that is not a cluster. Cluster nodes are named `host:port`. */
export const PRIMARY = "";

/**
 * A connection that the package has opened itself. It never reconnects, and does not keep the
 * process alive.
 */
export interface Connection {
  /** Resolves, with the cause, when the connection has failed. */
  readonly broken: Promise<unknown>;
  send(command: readonly [string, ...(string | Buffer)[]]): Promise<unknown>;
  subscribe(channel: string, listener: (message: string) => void): Promise<unknown>;
  close(): void;
}

export interface ClientEvents {
  /** Called when the client has a new connection, which may lead to another server or database. */
  onReconnect(): void;
  /** Called when the client is closed. Some clients emit no event for that. */
  onEnd(): void;
}

/** The application's Redis client, behind one interface for all supported libraries. */
export interface Adapter {
  readonly keyPrefix: string;
  /** Says when requests use the package's own connection instead of the application's. */
  readonly bypass: "never" | "after-failure" | "always";
  /**
   * Throws if locks could end up in the wrong place: the library lacks a private field that decides
   * the key or the server, or the client has several databases.
   */
  checkInternals(): void;
  isClosed(): boolean;
  /**
   * Returns the connection's error if the client is known to be disconnected, or else undefined.
   */
  outage(): unknown;
  /** Whether the client is set to use TLS, and has no connection yet. */
  awaitsTls?(): boolean;
  /** Returns the server that the client believes to be the primary for `key`. */
  serverOf(key: string): string;
  /** Returns the names of a cluster's nodes, or just `PRIMARY` for any other client. */
  servers(): string[];
  /** Sends a command over the application's connection. */
  send(command: Command): Promise<unknown>;
  /**
   * Batches the requests that are sent before the next microtask into a few socket writes. Adapters
   * omit this method if their library batches writes by itself.
   */
  gatherWrites?(): void;
  /**
   * Opens a new connection with the client's settings. For `PRIMARY`, the address is looked up
   * anew, through Sentinel or DNS.
   */
  open(server: string): Connection;
}
