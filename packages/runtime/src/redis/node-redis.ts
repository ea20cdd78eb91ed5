/** The driver of node-redis 4 to 6 (the package `redis`). Its clusters run only scripts, and its Sentinels only single commands. */
import { asError, InvalidOptionError } from '@quorate/runtime';
import { errorMonitor } from 'node:events';
import type { Driver, RedisArgument, RedisCommand, RedisResult, Sender } from './driver.js';
import { isError } from '../errors/thrown-values.js';

type Word = string | Buffer;
type Evaluate = (script: string, options: { keys: Word[]; arguments: Word[] }) => Promise<unknown>;

/** The part of a client of node-redis that the driver uses. */
export interface NodeRedis {
  readonly isOpen?: boolean;
  readonly isReady?: boolean;
  readonly options?: {
    readonly keyPrefix?: Word;
    readonly socket?: { readonly host?: string; readonly port?: number; readonly path?: string };
  };
  /** Pools, Sentinels and clusters do not show their options. */
  readonly _keyPrefix?: Word;
  readonly eval: Evaluate;
  readonly evalSha: Evaluate;
  sendCommand(args: Word[], options?: object): Promise<unknown>;
  on(event: string | symbol, listen: (cause: unknown) => void): unknown;
  duplicate(overrides: object): NodeRedis;
  connect(): Promise<unknown>;
  subscribe(channel: string, listen: (message: Word) => void, bytes: boolean): Promise<unknown>;
  ping?(): Promise<unknown>;
  /** Version 4 has only `disconnect`. */
  destroy?(): void;
  disconnect?(): unknown;
}

const ADVICE =
  'if its connection has gone silent, only the client can replace it: node-redis 5 or newer does with ' +
  '{ socket: { socketTimeout, reconnectStrategy } }, provided that nothing is sent for that long';
const FAILOVER_ADVICE =
  "node-redis has no option like reconnectOnError of ioredis, so close the client and connect it to the primary's address again";

/** Asks for buffers: version 4 by a flag, later ones by the type byte of bulk strings. */
const AS_BYTES = { returnBuffers: true, typeMapping: { ['$'.charCodeAt(0)]: Buffer } };

const WITHOUT_KEYS = new Set(['info', 'ping', 'publish', 'role', 'time', 'wait']);
const ONLY_KEYS = new Set(['del', 'exists', 'mget', 'rename', 'sdiff', 'sinter', 'sunion', 'unlink']);

/** Whether a client is one of node-redis. */
export function isNodeRedis(client: object): client is NodeRedis {
  return 'evalSha' in client || ('isOpen' in client && 'sendCommand' in client);
}

/** Shows a client of node-redis to the layer. `prefix` is that of its pool, if it has one. */
export function nodeRedisDriver(client: NodeRedis, usesKeyPrefix: boolean, prefix?: string): Driver {
  const { socket, keyPrefix: configured = client._keyPrefix } = client.options ?? {};
  const isCluster = 'masters' in client;
  const isPlain = 'isReady' in client && !isCluster && !('getMasterNode' in client);
  const given = prefix ?? String(configured ?? '');
  // The other kinds add their prefix to the keys of scripts by themselves.
  const keyPrefix = usesKeyPrefix || !isPlain ? given : '';
  /** Any error ends a duplicate. */
  const duplicate = (ended: (cause: unknown) => void): NodeRedis => {
    if (!isPlain) throw onlyScripts(client);
    const own = client.duplicate({
      socket: { ...socket, reconnectStrategy: false, socketTimeout: undefined },
      commandOptions: { timeout: undefined },
      disableOfflineQueue: false,
    });
    own.on('error', ended);
    return own;
  };
  return {
    ...(isPlain ? senderOf(client, keyPrefix) : scriptSenderOf(client, keyPrefix)),
    address: isCluster
      ? 'a cluster'
      : (socket?.path ?? `${socket?.host ?? 'localhost'}:${String(socket?.port ?? 6379)}`),
    keyPrefix,
    ignoredKeyPrefix: keyPrefix === given ? '' : given,
    isCluster,
    advice: ADVICE,
    failoverAdvice: FAILOVER_ADVICE,
    status() {
      if (client.isOpen === false) return 'end';
      return client.isReady === false ? 'reconnecting' : 'ready';
    },
    watch(events) {
      client.on('ready', () => {
        events.ready();
      });
      // Unlike a listener for errors, a monitor does not hide that nobody handles them.
      client.on(errorMonitor, (cause) => {
        events.closed(cause);
        // The error is that of one connection among several, and no event follows when that is back.
        if (!isPlain) events.ready();
      });
    },
    dial(ended) {
      const own = duplicate(ended);
      // Commands wait in the client until it is connected.
      own.connect().catch(ended);
      return { ...senderOf(own, keyPrefix), isGone: () => false, drop: () => void drop(own) };
    },
    dialSubscriber(events, bytes) {
      const own = duplicate((cause) => {
        events.ended(cause);
      });
      const subscribe = (channel: string): Promise<unknown> => {
        const listen = (message: Word): void => {
          events.message(channel, message);
        };
        return own.subscribe(channel, listen, bytes);
      };
      return {
        connect: () => own.connect(),
        subscribe: (channels) => Promise.all(channels.map(subscribe)),
        ping: own.ping?.bind(own),
        drop: () => void drop(own),
      };
    },
  };
}

async function drop(client: NodeRedis): Promise<void> {
  try {
    if (client.destroy === undefined) await client.disconnect?.();
    else client.destroy();
  } catch {
    // It was closed already.
  }
}

/** The client sends the commands of one turn in order, in one write. */
function senderOf(client: Pick<NodeRedis, 'sendCommand'>, keyPrefix: string): Sender {
  const send: Sender['send'] = (command, bytes) => {
    const words = command.map(wordOf);
    if (keyPrefix !== '') addPrefix(words, keyPrefix);
    return bytes ? client.sendCommand(words, AS_BYTES) : client.sendCommand(words);
  };
  return {
    send,
    async batch(commands, atomic) {
      const all: readonly RedisCommand[] = atomic ? [['multi'], ...commands, ['exec']] : commands;
      const results = (await Promise.allSettled(all.map((command) => send(command, false)))).map(
        (one): RedisResult => (one.status === 'fulfilled' ? [null, one.value] : [asError(one.reason)]),
      );
      if (!atomic) return results;
      const [error, replies] = results.at(-1) ?? [];
      if (error)
        throw Object.assign(error, {
          previousErrors: results.flatMap(([one]) => (one === null || one === error ? [] : [one])),
        });
      return (replies as unknown[]).map((reply) => (isError(reply) ? [reply] : [null, reply]));
    },
  };
}

/** The methods for scripts find the node and add the key prefix by themselves. */
function scriptSenderOf(client: NodeRedis, keyPrefix: string): Sender {
  const primary = 'getMasterNode' in client ? senderOf(primaryOf(client), keyPrefix) : undefined;
  return {
    async send(command, bytes) {
      const [name, script, count, ...rest] = command;
      if (bytes || (name !== 'eval' && name !== 'evalsha')) {
        if (primary === undefined) throw onlyScripts(client);
        return primary.send(command, bytes);
      }
      const words = rest.map(wordOf);
      const options = { keys: words.slice(0, Number(count)), arguments: words.slice(Number(count)) };
      return client[name === 'eval' ? 'eval' : 'evalSha'](String(script), options);
    },
    batch: () => Promise.reject(onlyScripts(client)),
  };
}

/** A client of Sentinels takes a first argument that says whether a replica may answer. */
function primaryOf(sentinel: object): Pick<NodeRedis, 'sendCommand'> {
  const client = sentinel as {
    sendCommand(isReadonly: boolean, args: Word[], options?: object): Promise<unknown>;
  };
  return { sendCommand: (args, options) => client.sendCommand(false, args, options) };
}

function onlyScripts(client: NodeRedis): InvalidOptionError {
  return new InvalidOptionError(
    'client',
    client,
    'made by createClient or createClientPool: clusters and Sentinels of node-redis cannot do this',
  );
}

function wordOf(value: RedisArgument): Word {
  return typeof value === 'object'
    ? Buffer.from(value.buffer, value.byteOffset, value.length)
    : String(value);
}

/** `sendCommand` ignores the client's `keyPrefix`. */
function addPrefix(words: Word[], prefix: string): void {
  const [from, to] = keyRange(words);
  for (const [at, key] of words.slice(from, to).entries())
    words[from + at] = typeof key === 'string' ? prefix + key : Buffer.concat([Buffer.from(prefix), key]);
}

/** The positions of the keys, for the commands that our packages send. */
function keyRange(words: readonly Word[]): [from: number, to: number] {
  const name = String(words[0]);
  if (WITHOUT_KEYS.has(name)) return [0, 0];
  if (ONLY_KEYS.has(name)) return [1, words.length];
  if (name === 'eval' || name === 'evalsha') return [3, 3 + Number(words[2])];
  if (name === 'xgroup' || name === 'xinfo') return [2, 3];
  if (name !== 'xread' && name !== 'xreadgroup') return [1, 2];
  const from = words.indexOf('STREAMS', name === 'xread' ? 1 : 4) + 1;
  return [from, (from + words.length) / 2];
}
