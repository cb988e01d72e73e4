import { errorMonitor } from "node:events";
import { setImmediate } from "node:timers/promises";
import { type Command, codeOf, GUARD } from "../protocol/protocol.js";
import { type Adapter, type ClientEvents, type Connection, PRIMARY } from "./adapter.js";
import type { NodeRedis } from "./clients.js";
import { type Address, addressOf, slotOf } from "./cluster.js";
import {
  checkNodeRedis,
  isCluster,
  type NodeRedisInternals,
  type NodeRedisSentinelInternals,
} from "./internals.js";
import { isMultiDatabase, MultiDatabase } from "./multi-database.js";

// These interfaces add the members that real clients have, but the package's public types omit.

interface Single extends NodeRedis, NodeRedisInternals {
  readonly isReady?: boolean;
  readonly options?: { readonly socket?: { readonly tls?: boolean } };
  duplicate(options?: object): Single;
  on(event: string | symbol, listener: (value: unknown) => void): unknown;
  unref?(): void;
}

interface Pool extends Single {
  readonly idleClients: number;
  execute<T>(task: (client: Single) => T): Promise<T>;
}

interface Sentinel extends Single, NodeRedisSentinelInternals<Single> {}

interface ClusterNode {
  readonly address: string;
  readonly client?: Single;
}

interface Cluster extends Single {
  readonly slots: { readonly master: ClusterNode }[];
  readonly masters: ClusterNode[];
}

export function nodeRedisAdapter(client: object, events: ClientEvents): Adapter {
  if (isCluster(client)) return new ClusterAdapter(client as Cluster, events);
  if ("getSentinelNode" in client) return new SentinelAdapter(client as object as Sentinel, events);
  if ("execute" in client) return new PoolAdapter(client as Pool, events);
  return new SingleAdapter(client as Single, events);
}

class SingleAdapter<C extends Single> implements Adapter {
  // Stay on the application's connection. node-redis hides which database `select()` chose, so a
  // duplicate could take the lock in another one.
  readonly bypass: Adapter["bypass"] = "never";
  readonly #multiDatabase: MultiDatabase<Single> | undefined;
  #lastError: unknown;

  constructor(
    protected readonly client: C,
    events: ClientEvents,
  ) {
    if (isMultiDatabase(client)) this.#multiDatabase = new MultiDatabase(client);
    client.on(errorMonitor, (error) => {
      this.#lastError = error;
    });
    client.on("ready", events.onReconnect);
    client.on("end", events.onEnd);
  }

  get keyPrefix(): string {
    return `${this.client._keyPrefix ?? ""}`;
  }

  checkInternals(): void {
    this.#multiDatabase?.check();
    checkNodeRedis(this.client);
  }

  isClosed(): boolean {
    return !this.client.isOpen;
  }

  outage(): unknown {
    return this.client.isReady === false ? this.#lastError : undefined;
  }

  awaitsTls(): boolean {
    return this.client.isReady === false && Boolean(this.client.options?.socket?.tls);
  }

  serverOf(_key: string): string {
    return PRIMARY;
  }

  servers(): string[] {
    return [PRIMARY];
  }

  async send(command: Command): Promise<unknown> {
    try {
      return await this.client.sendCommand(command);
    } catch (error) {
      if (codeOf(error) !== "NOAUTH") throw error;
      // NOAUTH means that the handshake before this command failed. Wait a turn for the client to
      // emit the handshake's error, which names the real cause.
      await setImmediate();
      throw this.outage() ?? error;
    }
  }

  open(_server: string): Connection {
    return duplicate(this.#multiDatabase?.member() ?? Promise.resolve(this.client));
  }
}

/**
 * The adapter for a pool. It always uses a connection of its own, because a pool lends a connection
 * for each command, and fails its callers if none becomes free.
 */
class PoolAdapter extends SingleAdapter<Pool> {
  override readonly bypass = "always";
  #member: Single | undefined;
  #onError: ((error: unknown) => void) | undefined;
  #lastError: unknown;

  constructor(client: Pool, events: ClientEvents) {
    super(client, events);
    client.on(errorMonitor, (error) => {
      this.#lastError = error;
      this.#onError?.(error);
    });
  }

  override open(): Connection {
    return duplicate(this.#anyMember());
  }

  /**
   * Borrows one of the pool's clients, since the pool itself does not expose its connection
   * settings.
   */
  async #anyMember(): Promise<Single> {
    this.#member ??= await new Promise<Single>((resolve, reject) => {
      // Fail at once if the pool cannot connect. Each `execute` would add another client that keeps
      // reconnecting.
      if (this.#lastError && this.client.idleClients === 0) throw this.#lastError;
      this.#onError = reject;
      this.client.execute(resolve).catch(reject);
    });
    return this.#member;
  }
}

/** The adapter for `createSentinel`, whose client follows a failover by itself. */
class SentinelAdapter extends SingleAdapter<Sentinel> {
  constructor(client: Sentinel, events: ClientEvents) {
    super(client, events);
    client.on("topology-change", (event) => {
      if (Object(event).type === "MASTER_CHANGE") events.onReconnect();
    });
  }

  override send(command: Command): Promise<unknown> {
    if (command[0] !== GUARD) return this.client.sendCommand(false, command);
    // Send a guarded write directly to the primary. The Sentinel client would repeat it after a
    // broken connection, so it could run twice.
    return this.#primary().then((primary) => primary.sendCommand(command));
  }

  override open(): Connection {
    return duplicate(this.#primary());
  }

  #primary(): Promise<Single> {
    return this.client._execute(false, async (primary) => primary);
  }
}

class ClusterAdapter extends SingleAdapter<Cluster> {
  override readonly bypass = "after-failure";

  override serverOf(key: string): string {
    return this.client.slots[slotOf(key)]?.master.address ?? PRIMARY;
  }

  override servers(): string[] {
    return this.client.masters.map((node) => node.address);
  }

  override send(command: Command): Promise<unknown> {
    return this.client.sendCommand(command[1], false, command);
  }

  override open(server: string): Connection {
    const { masters, _options } = this.client;
    const known = masters.find((node) => node.address === server)?.client;
    if (known) return duplicate(Promise.resolve(known));
    const other = masters.find((node) => node.client)?.client;
    if (!other) throw new Error("no node of the cluster is connected");
    return duplicate(Promise.resolve(other), addressOf(server, _options?.nodeAddressMap));
  }
}

function duplicate(template: Promise<Single>, address?: Address): Connection {
  let own: Single | undefined;
  let isClosed = false;
  // A socket that is still connecting keeps the process alive despite `unref()`, so `close` aborts
  // it.
  const connecting = new AbortController();
  const { promise: broken, resolve: onBroken } = Promise.withResolvers<unknown>();
  const ready = template.then(async (client) => {
    if (isClosed) throw new Error("the connection is closed");
    const { signal } = connecting;
    const socket = { signal, ...client.options?.socket, ...address, reconnectStrategy: false };
    const created = client.duplicate({ socket, clientSideCache: undefined, pingInterval: 0 });
    created.on("error", onBroken);
    // Destroy the client only once it has connected. node-redis 5 leaks a socket that is destroyed
    // while it connects.
    created.on("connect", () => {
      own = created;
      if (isClosed) queueMicrotask(close);
    });
    created.unref?.();
    await created.connect();
    own = created;
    return created;
  });
  ready.catch(onBroken);

  function close(): void {
    isClosed = true;
    if (!own) connecting.abort();
    if (!own?.isOpen) return;
    // node-redis 4 has `disconnect` instead of `destroy`.
    (own.destroy ?? Object(own).disconnect).call(own);
  }

  return {
    broken,
    send: async (command) => (await ready).sendCommand(command),
    subscribe: async (channel, listener) => (await ready).subscribe(channel, listener),
    close,
  };
}
