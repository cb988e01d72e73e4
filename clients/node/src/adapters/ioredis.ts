import { ATTEMPT_TIMEOUT, type Command, codeOf } from "../protocol/protocol.js";
import { type Adapter, type ClientEvents, type Connection, PRIMARY } from "./adapter.js";
import type { IoRedis } from "./clients.js";
import { type Address, type AddressMap, addressOf, slotOf } from "./cluster.js";
import { checkIoRedis, type IoRedisCommandInternals, type IoRedisInternals } from "./internals.js";

interface Options {
  readonly natMap?: AddressMap;
  readonly tls?: unknown;
  readonly redisOptions?: Options;
}

interface Internals extends IoRedis, IoRedisInternals {
  readonly options: IoRedis["options"] & Partial<Address> & Options;
  call(command: string, ...args: (string | Buffer)[]): Promise<unknown>;
  nodes?(): Internals[];
}

const OWN_OPTIONS = {
  disconnectTimeout: 0,
  enableAutoPipelining: false,
  enableOfflineQueue: true,
  failoverDetector: false,
  lazyConnect: false,
  reconnectOnError: null,
  retryStrategy: null,
  // Use half of the attempt timeout, which leaves time to ask another sentinel after a silent one.
  sentinelCommandTimeout: ATTEMPT_TIMEOUT / 2,
  sentinelRetryStrategy: null,
};

/**
 * The most requests that share one write. After a single large write, the server and this process
 * would take turns instead of working at the same time.
 */
const GATHER_AT_MOST = 16;

/** The adapter for the `Redis` and `Cluster` clients of ioredis and iovalkey. */
export class IoRedisAdapter implements Adapter {
  readonly bypass = "after-failure";
  readonly #client: Internals;
  #lastError: unknown;
  /** The number of requests that `gatherWrites` holds back. It is 0 while it has corked nothing. */
  #gathered = 0;

  constructor(client: Internals, events: ClientEvents) {
    this.#client = client;
    // Read the error on "close". Listening for "error" would suppress the warning that ioredis
    // prints when the application has no error listener.
    client.on("close", () => {
      this.#lastError = client.stream?.errored ?? this.#lastError;
    });
    client.on("node error", (error: unknown) => {
      if (this.#lastError === undefined || Object(error).code) this.#lastError = error;
    });
    client.on("ready", () => {
      this.#lastError = undefined;
      events.onReconnect();
    });
    client.on("select", events.onReconnect);
    client.on("end", events.onEnd);
  }

  get keyPrefix(): string {
    return this.#client.options.keyPrefix ?? "";
  }

  checkInternals(): void {
    checkIoRedis(this.#client);
  }

  isClosed(): boolean {
    const { status, manuallyClosing = false } = this.#client;
    // ioredis 5 never reaches "end" if it is closed between two attempts to connect.
    const isStuck = status === "reconnecting" || status === "disconnecting";
    return status === "end" || (manuallyClosing && isStuck);
  }

  outage(): unknown {
    const { status, stream } = this.#client;
    return status === "ready" ? undefined : (stream?.errored ?? this.#lastError);
  }

  awaitsTls(): boolean {
    const { status, options } = this.#client;
    return status !== "ready" && Boolean(options.tls ?? options.redisOptions?.tls);
  }

  serverOf(key: string): string {
    return this.#client.slots?.[slotOf(key)]?.[0] ?? PRIMARY;
  }

  servers(): string[] {
    return this.#client.nodes?.().map(nameOf) ?? [PRIMARY];
  }

  send(command: Command): Promise<unknown> {
    const client = this.#client;
    if (!client.isCluster) return client.call(...command);
    // ioredis looks up a command's keys in a table that lacks module commands, so it could not
    // route this one. Run `call` on a stand-in for the client, which adds `getKeys` to the command
    // object.
    const keys: IoRedisCommandInternals = { getKeys: () => [command[1]] };
    const maker = {
      options: {},
      sendCommand: (made: object) => client.sendCommand(Object.assign(made, keys)),
    };
    return client.call.call(maker, ...command);
  }

  gatherWrites(): void {
    const { stream } = this.#client;
    if (this.#gathered > 0 && stream?.writableCorked === 1) {
      if (this.#gathered === GATHER_AT_MOST) {
        stream.uncork();
        stream.cork();
        this.#gathered = 0;
      }
      this.#gathered++;
      return;
    }
    if (stream?.writableCorked !== 0) return;
    stream.cork();
    this.#gathered = 1;
    // Uncork through a promise. Fake timers hold back `nextTick()` and `queueMicrotask()`, which
    // would stall the connection.
    void Promise.resolve().then(() => {
      this.#gathered = 0;
      stream.uncork();
    });
  }

  open(server: string): Connection {
    const client = this.#client;
    const nodes = client.nodes?.();
    if (!nodes) {
      this.checkInternals();
      // Use the current database, since the application may have called `select()` after
      // connecting.
      const db = (client.prevCondition ?? client.condition)?.select;
      return duplicate(client, db === undefined ? {} : { db });
    }
    const known = nodes.find((node) => nameOf(node) === server);
    if (known) return duplicate(known, {});
    if (nodes[0] && server !== PRIMARY) {
      return duplicate(nodes[0], addressOf(server, client.options.natMap));
    }
    throw this.#lastError ?? new Error("no node of the cluster is known");
  }
}

function nameOf({ options }: Internals): string {
  return `${options.host}:${options.port}`;
}

function duplicate(template: IoRedis, options: object): Connection {
  const own: Omit<Internals, "duplicate"> = template.duplicate({ ...OWN_OPTIONS, ...options });
  let cause: unknown;
  own.on("connect", () => own.stream?.unref());
  own.on("error", (error: unknown) => {
    cause ??= error;
    // Disconnect on any error, because after a failed SELECT ioredis would go on in the wrong
    // database.
    own.disconnect();
  });
  // Replace a command's generic "Connection is closed." with the connection's real error.
  const explain = (error: unknown) => Promise.reject(codeOf(error) ? error : (cause ?? error));
  return {
    broken: new Promise((resolve) => own.once("end", () => resolve(cause))),
    send: (command) => own.call(...command).catch(explain),
    subscribe(channel, listener) {
      own.on("message", (_channel: string, message: string) => listener(message));
      return own.subscribe(channel).catch(explain);
    },
    close: () => own.disconnect(),
  };
}
