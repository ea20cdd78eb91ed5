import type {
  Backend,
  BackendCapabilities,
  Entry,
  PublishResult,
  Snapshot,
  WatchEvent,
} from '@quorate/config-and-naming';
import {
  identifierOption,
  InvalidOptionError,
  numberOption,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { backendCapabilities } from './capabilities.js';
import { checkKeys, checkTtl, checkWrites } from './core/checked-writes.js';
import { lua } from './lua.gen.js';
import { Bell, watchChanges } from './watch-changes.js';

/** The part of a client that is used: `Redis` or `Cluster` of ioredis or iovalkey. */
export interface RedisScripts {
  eval(script: string, keys: number, ...args: (string | number)[]): Promise<unknown>;
}

/** The part of a client that listens: another `Redis` or `Cluster`, such as `client.duplicate()`. */
export interface RedisSubscriber {
  subscribe(channel: string): Promise<unknown>;
  on(event: 'message' | 'ready', hear: () => void): unknown;
}

/** Options of {@link redisBackend}. */
export interface RedisBackendOptions {
  /**
   * A second client, which notifies watchers at each change. You close it yourself.
   * @defaultValue none: watchers poll
   */
  readonly subscriber?: RedisSubscriber | undefined;
  /**
   * How often watchers look without a notification, in milliseconds. Instances that died are noticed this much later.
   * @defaultValue 1_000; 5_000 with a subscriber
   */
  readonly pollMs?: number | undefined;
  /**
   * The beginning of all keys.
   * @defaultValue `quorate-config`
   */
  readonly prefix?: string | undefined;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime | undefined;
}

type Answer =
  | readonly ['all', number, readonly string[]]
  | readonly ['changes', number, readonly (readonly [id: string, fields: readonly [string, string]])[]];

/** A change in the stream. Lua writes empty lists as objects, or leaves them out. */
interface StoredChange {
  readonly written?: readonly (readonly [string, string])[] | object;
  readonly deleted?: readonly string[] | object;
  readonly expired?: readonly string[];
}

/**
 * Keeps configuration and registrations in Redis 5 or newer, or Valkey. Times to live are measured by its clock.
 *
 * A publish is safe while the server keeps its data: a replica that takes over may lack the latest ones, and all services then
 * go back to what it has.
 */
export function redisBackend(client: RedisScripts, options: RedisBackendOptions = {}): Backend {
  optionNames('options', options, { subscriber: true, pollMs: true, prefix: true, runtime: true });
  if (!('eval' in client) || 'isOpen' in client)
    throw new InvalidOptionError('client', client, 'a Redis or Cluster of ioredis or iovalkey');
  const { subscriber, runtime = systemRuntime } = options;
  const prefix = identifierOption('prefix', options.prefix ?? 'quorate-config');
  const confirmMs = numberOption('pollMs', options.pollMs ?? (subscriber ? 5_000 : 1_000), { min: 1 });
  // The braces put all of them on one node of a cluster.
  const keys = ['entries', 'times', 'changes', 'revision'].map((name) => `{${prefix}}:${name}`);
  const run = (script: keyof typeof lua, ...args: (string | number)[]): Promise<unknown> =>
    client.eval(`${lua.expire}\n${lua[script]}`, keys.length, ...keys, ...args);

  const bell = new Bell();
  const ring = (): void => {
    bell.ring();
  };
  let listening: Promise<unknown> | undefined;
  /** Listens from the first watch on. If that fails, watchers go on polling, and the next one tries again. */
  const listen = (): void => {
    if (subscriber === undefined || listening !== undefined) return;
    subscriber.on('message', ring);
    subscriber.on('ready', ring);
    listening = subscriber.subscribe(keys[3] ?? '').then(ring, () => {
      listening = undefined;
    });
  };
  const read = async (
    below: string,
    after: number,
  ): Promise<{ readonly events: readonly WatchEvent[]; readonly revision: number }> => {
    const [kind, revision, found] = (await run('read', after)) as Answer;
    const events: readonly WatchEvent[] =
      kind === 'all'
        ? [{ type: 'resync', revision, entries: entriesOf(found, below) }]
        : found
            .map((one) => changeOf(one, below))
            .filter(({ entries, removed }) => entries.length + removed.length > 0);
    return { events, revision };
  };
  const capabilities: BackendCapabilities = {
    ...backendCapabilities.redis,
    watching: subscriber ? 'push' : 'poll',
  };
  return {
    name: 'Redis',
    capabilities,
    async get(below): Promise<Snapshot> {
      const [, revision, found] = (await run('read', -1)) as Extract<Answer, readonly ['all', ...unknown[]]>;
      return { revision, entries: entriesOf(found, below) };
    },
    async publish(writes): Promise<PublishResult> {
      const [state, revision, key = ''] = (await run('write', JSON.stringify(checkWrites(writes)))) as [
        PublishResult['state'],
        number,
        string?,
      ];
      return state === 'published' ? { state, revision } : { state, key, revision };
    },
    async renew(renewed, ttlMs) {
      return (await run('renew', checkTtl(ttlMs), ...checkKeys(renewed))) as string[];
    },
    watch(below, after, call) {
      listen();
      return watchChanges({ runtime, bell, confirmMs, read }, below, after, call?.signal);
    },
  };
}

/** Entries from the names and values of a hash, in turn. */
function entriesOf(found: readonly string[], below: string): Entry[] {
  const entries: Entry[] = [];
  for (let at = 0; at < found.length; at += 2) {
    const [key = '', stored = ''] = [found[at], found[at + 1]];
    const colon = stored.indexOf(':');
    if (key.startsWith(below))
      entries.push({ key, value: stored.slice(colon + 1), revision: Number(stored.slice(0, colon)) });
  }
  return entries;
}

function changeOf(
  [id, [, text]]: readonly [string, readonly [string, string]],
  below: string,
): Extract<WatchEvent, { type: 'change' }> {
  const revision = Number.parseInt(id, 10);
  const { written, deleted, expired } = JSON.parse(text) as StoredChange;
  const listOf = <T>(list: readonly T[] | object | undefined): readonly T[] =>
    Array.isArray(list) ? (list as readonly T[]) : [];
  return {
    type: 'change',
    revision,
    entries: listOf<readonly [string, string]>(written)
      .filter(([key]) => key.startsWith(below))
      .map(([key, value]) => ({ key, value, revision })),
    removed: [
      ...listOf<string>(deleted).map((key) => ({ key, expired: false })),
      ...listOf<string>(expired).map((key) => ({ key, expired: true })),
    ].filter(({ key }) => key.startsWith(below)),
  };
}
