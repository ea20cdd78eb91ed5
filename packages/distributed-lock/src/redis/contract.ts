/** The little of a Redis client that locks need. Each kind of client fits, or has an adapter. */

type Reply = Promise<unknown>;
/** The parameters of EVAL and EVALSHA: a script or its digest, the number of keys, the keys, and the arguments. */
type ScriptCall = [script: string, keys: number, ...args: string[]];

/** The commands that locks send. */
export interface RedisCommands {
  evalsha(...call: ScriptCall): Reply;
  eval(...call: ScriptCall): Reply;
  hdel(key: string, field: string): Reply;
  info(section: string): Reply;
  /** Sends commands one right behind the other, on one connection. */
  pipeline(): RedisPipeline;
}

/** Commands that are sent together. */
export interface RedisPipeline {
  evalsha(...call: ScriptCall): unknown;
  eval(...call: ScriptCall): unknown;
  wait(replicas: number, timeoutMs: number): unknown;
  exec(): Promise<readonly [Error | null, unknown][] | null>;
}

/** A connection that listens to a channel. */
export interface RedisSubscriber {
  on(event: string, listen: (...args: unknown[]) => void): unknown;
  once(event: string, listen: (...args: unknown[]) => void): unknown;
  connect(): Reply;
  subscribe(channel: string): Reply;
  disconnect(): unknown;
}

/** A client of one server or of Sentinels: the little of ioredis and iovalkey that locks need. */
export interface RedisServerClient extends RedisCommands {
  readonly status: string;
  readonly options: {
    readonly host?: string | undefined;
    readonly port?: number | undefined;
    readonly path?: string | undefined;
    readonly name?: string | undefined;
    readonly sentinels?: unknown;
  };
  /** There is none before the first connection. */
  readonly stream?: RedisStream | undefined;
  on(event: string, listen: (...args: unknown[]) => void): unknown;
  duplicate(options: {
    readonly lazyConnect: boolean;
    readonly autoResubscribe: boolean;
    readonly retryStrategy: () => null;
  }): RedisSubscriber;
}

/** The socket of a client. */
export interface RedisStream {
  cork(): void;
  uncork(): void;
  /** The error that closed it. */
  readonly errored?: Error | null;
}

/** A client of a cluster: the little of a Cluster of ioredis or iovalkey that locks need. */
export interface RedisClusterClient extends RedisCommands {
  readonly status: string;
  nodes(role: 'all'): RedisServerClient[];
  on(event: string, listen: (...args: unknown[]) => void): unknown;
}

/** A client of ioredis 5 or 6 or of iovalkey, of one server, of Sentinels or of a cluster, or the like. */
export type RedisClient = RedisServerClient | RedisClusterClient;

/** A client of node-redis 4 to 6 (the package `redis`), made by `createClient`: the little of it that locks need. */
export interface NodeRedisClient {
  readonly isOpen: boolean;
  readonly isReady: boolean;
  sendCommand(args: string[]): Promise<unknown>;
  on(event: string | symbol, listen: (...args: unknown[]) => void): unknown;
  duplicate(overrides: object): NodeRedisSubscriber;
}

/** A pool of node-redis 5 or 6, made by `createClientPool`: the little of it that locks need. */
export interface NodeRedisPool {
  readonly isOpen: boolean;
  readonly totalClients: number;
  execute(work: (client: unknown) => unknown): Promise<unknown>;
  on(event: string | symbol, listen: (...args: unknown[]) => void): unknown;
}

interface NodeRedisSubscriber {
  connect(): Promise<unknown>;
  subscribe(channel: string, listen: (message: string) => void): Promise<unknown>;
  on(event: string, listen: (...args: unknown[]) => void): unknown;
  /** Version 4 has only `disconnect`. */
  destroy?(): void;
  disconnect?(): unknown;
}
