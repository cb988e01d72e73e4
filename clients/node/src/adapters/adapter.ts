import type { Command } from "../protocol/protocol.js";

/** Names the server of a client that is no cluster. The nodes of a cluster are `host:port`. */
export const PRIMARY = "";

/** A connection of the package's own. It never reconnects, and keeps no process alive. */
export interface Connection {
  /** Resolves, with the cause, when the connection has failed. */
  readonly broken: Promise<unknown>;
  send(command: readonly [string, ...(string | Buffer)[]]): Promise<unknown>;
  subscribe(channel: string, listener: (message: string) => void): Promise<unknown>;
  close(): void;
}

export interface ClientEvents {
  /** The client has a new connection, maybe to another server or database. */
  onReconnect(): void;
  /** The client was closed. Not all clients tell. */
  onEnd(): void;
}

/** The application's client, whichever library it is from. */
export interface Adapter {
  readonly keyPrefix: string;
  /** When requests go over a connection of the package's own. */
  readonly bypass: "never" | "after-failure" | "always";
  /** Throws if the library lacks a private name on which the key or the primary depends. */
  checkInternals(): void;
  isClosed(): boolean;
  /** Why the client has no connection, if it is known to have none. */
  outage(): unknown;
  /** Whether the client is set to use TLS, and has no connection yet. */
  awaitsTls?(): boolean;
  /** The server that the client takes for the primary of a key. */
  serverOf(key: string): string;
  /** The nodes of a cluster, or `PRIMARY`. */
  servers(): string[];
  /** Sends over the application's connection. */
  send(command: Command): Promise<unknown>;
  /** Lets the requests that follow at once share one write, if the library does not see to that. */
  gatherWrites?(): void;
  /** Connects with the client's settings. For `PRIMARY` that asks Sentinel or DNS again. */
  open(server: string): Connection;
}
