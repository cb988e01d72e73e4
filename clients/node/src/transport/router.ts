import { type Adapter, type Connection, PRIMARY } from "../adapters/adapter.js";
import { addressOf, pickRandom } from "../adapters/cluster.js";
import { messageOf, TimeoutError } from "../protocol/errors.js";
import {
  ATTEMPT_TIMEOUT,
  type Command,
  codeOf,
  GUARD,
  isDemotion,
  LOOKUP_INTERVAL,
} from "../protocol/protocol.js";
import type { Clock } from "./clock.js";

/** An unused connection is closed after this time, which exceeds the default renewal interval. */
const CONNECTION_IDLE = 12_000;
/** Limits redirections, since cluster nodes that disagree about a slot would redirect for ever. */
const MAX_REDIRECTIONS = 5;

interface OwnConnection {
  readonly connection: Connection;
  /**
   * The connection is not replaced before this time even if it fails, to avoid a storm of
   * reconnects.
   */
  keptUntil: number;
  lastUsed: number;
  inFlight: number;
  isSuspect: boolean;
  hasReplied: boolean;
  isReplaced: boolean;
}

type Listener = (value: unknown) => void;

export interface RouterEvents {
  onOpen(): void;
  onDemotion(): void;
}

/**
 * Chooses the connection for each attempt, applies the attempt timeout, and follows a failover.
 *
 * Redis clients stay connected to a silent or demoted server. Cutting the application's connection
 * would fail or repeat the application's own commands. So after a failure, requests bypass that
 * connection and use one that the package opens.
 */
export class Router {
  /** Maps each server whose application connection is bypassed to the server to ask instead. */
  readonly #bypasses = new Map<string, string>();
  readonly #connections = new Map<string, OwnConnection>();

  constructor(
    private readonly adapter: Adapter,
    private readonly clock: Clock,
    private readonly events: RouterEvents,
  ) {}

  get hasConnections(): boolean {
    return this.#connections.size > 0;
  }

  /**
   * Sends one attempt. It either throws at once, or later calls `onReply` or `onFailure`. If the
   * attempt times out and its reply still arrives, that reply goes to `onLateReply`.
   */
  send(
    command: Command,
    sent: number,
    onReply: Listener,
    onFailure: Listener,
    onLateReply: Listener,
  ): void {
    const { adapter } = this;
    const server = adapter.serverOf(command[1]);
    if (!adapter.isClosed()) {
      // Send guarded writes over the package's own connection where possible. The application's
      // client may resend a command after a broken connection, and the write would run twice.
      const isOwn = command[0] === GUARD ? adapter.bypass !== "never" : adapter.bypass === "always";
      if (isOwn || this.#bypasses.has(server)) {
        this.bypass(command, onLateReply).then(onReply, onFailure);
        return;
      }
      // Fail at once while the client is disconnected, or retries would pile up in its offline
      // queue.
      const outage = adapter.outage();
      if (outage) throw this.#suspect(server, server, outage);
    }
    const reply = adapter.send(command);
    this.clock.watch(reply, sent, ATTEMPT_TIMEOUT, onReply, (error) => {
      const onRecovery = (value: unknown) => {
        this.#bypasses.delete(server);
        onLateReply(value);
      };
      reply.then(onRecovery, () => {});
      onFailure(this.#suspect(server, server, error));
    });
  }

  /**
   * Sends a command over a connection that the package has opened, and follows cluster
   * redirections.
   */
  async bypass(command: Command, onLateReply?: Listener): Promise<unknown> {
    const server = this.adapter.serverOf(command[1]);
    let target = this.#bypasses.get(server) ?? server;
    let isAsking = false;
    for (let hop = 0; hop <= MAX_REDIRECTIONS; hop++) {
      try {
        return await this.#sendOwn(target, command, isAsking, onLateReply);
      } catch (error) {
        const [code, , address] = messageOf(error).split(" ");
        if (target === PRIMARY || !address || (code !== "MOVED" && code !== "ASK")) {
          throw this.#explainRefusal(server, error) ?? this.#suspect(server, target, error);
        }
        target = address.startsWith(":") ? addressOf(target).host + address : address;
        isAsking = code === "ASK";
        if (!isAsking) this.#bypasses.set(server, target);
      }
    }
    throw new Error(`too many redirections, the last one to ${target}`);
  }

  /**
   * Closes the package's own connections, so that requests use the application's connection again.
   */
  reset(): void {
    this.#bypasses.clear();
    for (const own of this.#connections.values()) own.connection.close();
    this.#connections.clear();
  }

  closeIdle(unusedFor = CONNECTION_IDLE): void {
    for (const [server, own] of this.#connections) {
      if (own.inFlight > 0 || this.clock.now() < own.lastUsed + unusedFor) continue;
      own.connection.close();
      this.#connections.delete(server);
    }
  }

  async #sendOwn(
    server: string,
    command: Command,
    isAsking: boolean,
    onLateReply?: Listener,
  ): Promise<unknown> {
    const own = this.#connectionTo(server);
    if (isAsking) own.connection.send(["ASKING"]).catch(() => {});
    const reply = own.connection.send(command);
    own.inFlight++;
    try {
      const value = await this.clock.attempt(reply);
      own.hasReplied = true;
      return value;
    } catch (error) {
      reply.then(onLateReply, () => {});
      own.isSuspect ||= suggestsFailover(error);
      // The package closed this connection itself. Reporting that would hide the request's earlier
      // failure, such as `NOREPLICAS`.
      if (own.isReplaced && codeOf(error) === undefined) {
        throw new TimeoutError("timeout waiting for a reply");
      }
      throw error;
    } finally {
      own.inFlight--;
      own.lastUsed = this.clock.now();
    }
  }

  #connectionTo(server: string): OwnConnection {
    const now = this.clock.now();
    const old = this.#connections.get(server);
    if (old && !(old.isSuspect && now >= old.keptUntil)) return old;
    if (old) {
      old.isReplaced = true;
      old.connection.close();
    }
    const connection = this.adapter.open(server);
    const own = {
      connection,
      keptUntil: now + LOOKUP_INTERVAL,
      lastUsed: now,
      inFlight: 0,
      isSuspect: false,
      hasReplied: false,
      isReplaced: false,
    };
    void connection.broken.then(() => {
      own.isSuspect = true;
      // Allow an immediate reconnect if the connection had worked. The server drops the waiters of
      // a closed connection from the queue unless they ask again within a second.
      if (own.hasReplied) own.keptUntil = 0;
    });
    this.#connections.set(server, own);
    this.events.onOpen();
    return own;
  }

  /**
   * Handles a server that refuses new connections, as after a password change. The application's
   * connection may still work, so this ends the bypass and returns a retryable error. Returns
   * undefined for any other failure.
   */
  #explainRefusal(server: string, cause: unknown): Error | undefined {
    const message = messageOf(cause);
    if (this.adapter.bypass === "always") return undefined;
    if (!/^(NOAUTH|WRONGPASS|ERR max number of clients)/.test(message)) return undefined;
    this.#bypasses.delete(server);
    return new Error(`cannot open another connection: ${message}`, { cause });
  }

  /**
   * Records that a request for a key of `server` failed at `target`, and chooses where to send the
   * next one. Returns `error` unchanged.
   */
  #suspect(server: string, target: string, error: unknown): unknown {
    if (isDemotion(error)) this.events.onDemotion();
    const isCurrent = (this.#bypasses.get(server) ?? server) === target;
    if (isCurrent && suggestsFailover(error) && this.adapter.bypass === "after-failure") {
      // In a cluster, ask any other node: it will redirect to the current primary.
      const others = this.adapter.servers().filter((other) => other !== target);
      this.#bypasses.set(server, pickRandom(others) ?? target);
    }
    return error;
  }
}

function suggestsFailover(error: unknown): boolean {
  return codeOf(error) === undefined || isDemotion(error);
}
