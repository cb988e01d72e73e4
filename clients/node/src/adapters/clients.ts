// Structural types for the supported Redis clients, so that the package need not import any of
// them.
// biome-ignore-all lint/suspicious/noExplicitAny: the signatures differ between versions

interface Emitter {
  on(event: string, listener: (...values: any[]) => void): unknown;
  once(event: string, listener: () => void): unknown;
}

/** A client of ioredis or iovalkey, as created by `new Redis()` or `new Cluster()`. */
export interface IoRedis extends Emitter {
  readonly isCluster: boolean;
  readonly options: { readonly keyPrefix?: string | undefined };
  readonly status: string;
  call(command: string, ...words: string[]): Promise<unknown>;
  disconnect(): void;
  duplicate(options?: any): Omit<IoRedis, "duplicate">;
  sendCommand(command: any): unknown;
  subscribe(channel: string): Promise<unknown>;
}

/** A client of node-redis, as created by `createClient`, `createCluster` or `createSentinel`. */
export interface NodeRedis extends Emitter {
  readonly isOpen: boolean;
  readonly _keyPrefix?: string | Buffer | undefined;
  connect(): Promise<unknown>;
  destroy(): unknown;
  duplicate(): Omit<NodeRedis, "duplicate">;
  sendCommand(...words: any[]): Promise<unknown>;
  subscribe(channel: string, listener: (message: string) => void): Promise<unknown>;
}

/** A pool of node-redis, as created by `createClientPool`. */
export interface NodeRedisPool extends Emitter {
  readonly isOpen: boolean;
  execute(task: (client: any) => unknown): Promise<unknown>;
  sendCommand(...args: any[]): Promise<unknown>;
}

/** A Sentinel client of node-redis 5, which has no `duplicate` method. */
export interface NodeRedisSentinel extends Omit<NodeRedis, "duplicate"> {
  getSentinelNode(): unknown;
}

/** A `MemoryServer` of `redis-lock-client/testing`. */
export interface InMemory extends Emitter {
  heldKeys(): string[];
  sendCommand(...words: any[]): Promise<unknown>;
}

export type Client = IoRedis | NodeRedis | NodeRedisPool | NodeRedisSentinel | InMemory;
