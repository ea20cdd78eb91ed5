// A watch of etcd, on a stream of its own. A member that is cut off keeps its streams open and says nothing, so silence is
// checked by a linearizable read: no key is newer than the last event, and there are as many keys as the events account for.
import { ConfigError, type WatchEvent } from '@quorate/config-and-naming';
import { abortable, deadline, describeError, type Runtime } from '@quorate/runtime';
import type { IEvent } from 'etcd3';
import { Bell } from '../watch-changes.js';
import type { Keyspace } from './keyspace.js';

/** Silence is checked after this time, in milliseconds. */
const CONFIRM_MS = 5_000;
/** A read that takes longer ends the watch, in milliseconds. */
const READ_MS = 30_000;

interface Watch {
  readonly keys: Keyspace;
  readonly below: string;
  readonly runtime: Runtime;
  readonly signal: AbortSignal | undefined;
}

/** The changes after a revision, with a resync wherever etcd has compacted them. */
export async function* watchEtcd(watch: Watch, after: number): AsyncGenerator<WatchEvent, void, undefined> {
  try {
    for (;;) {
      const count = await inTime(watch, countAt(watch, after));
      if (count !== undefined) yield* follow(watch, after, count);
      const snapshot = await inTime(watch, watch.keys.snapshot(watch.below));
      yield { type: 'resync', ...snapshot };
      after = snapshot.revision;
    }
  } catch (error) {
    if (watch.signal?.aborted !== true) throw error;
  }
}

/** The number of keys at a revision; undefined if etcd does not have that revision. */
async function countAt({ keys, below }: Watch, revision: number): Promise<number | undefined> {
  if (revision < 1) return undefined;
  try {
    return Number((await keys.client.kv.range({ ...keys.range(below), revision, count_only: true })).count);
  } catch (error) {
    if (/has been compacted|is a future revision/.test(describeError(error))) return undefined;
    throw error;
  }
}

/** Yields changes until etcd says that the next ones were compacted. */
async function* follow(
  watch: Watch,
  after: number,
  count: number,
): AsyncGenerator<WatchEvent, void, undefined> {
  const { keys, below } = watch;
  using stream = await openStream(watch, after);
  let behindAt: number | undefined;
  for (;;) {
    const events = await stream.next();
    if (events === 'compacted') return;
    for (const { type, kv } of events) {
      count += type === 'Delete' ? -1 : Number(kv.create_revision === kv.mod_revision);
      after = Number(kv.mod_revision);
    }
    const changes = [...keys.changes(events)];
    yield* changes;
    if (changes.length > 0) continue;
    const newer = { ...keys.range(below), min_mod_revision: after + 1, keys_only: true, limit: 1 };
    const now = await inTime(watch, keys.client.kv.range(newer));
    if (now.kvs.length === 0 && Number(now.count) === count) yield { type: 'current', revision: after };
    else if (behindAt === after)
      throw new ConfigError('CONFIG_UNREACHABLE', 'a watch of etcd has stalled; watch again');
    else behindAt = after;
  }
}

async function openStream({ keys, below, runtime, signal }: Watch, after: number) {
  const stream = await keys.client.watchClient.watch();
  const bell = new Bell();
  const inbox: (readonly IEvent[] | 'compacted' | Error)[] = [];
  const receive = (message: (typeof inbox)[number]): void => {
    inbox.push(message);
    bell.ring();
  };
  const ended = (cause?: unknown): void => {
    receive(new ConfigError('CONFIG_UNREACHABLE', 'etcd has ended a watch; watch again', { cause }));
  };
  stream.on('error', ended).on('end', ended);
  stream.on('data', ({ events, canceled, cancel_reason, compact_revision }) => {
    if (Number(compact_revision) > 0) receive('compacted');
    else if (canceled) ended(cancel_reason);
    else if (events.length > 0) receive(events);
  });
  stream.write({ create_request: { ...keys.range(below), start_revision: after + 1 } });
  return {
    /** The events of the next message, or none after a silence. */
    async next() {
      using silence = deadline(runtime, CONFIRM_MS, { signal });
      if (inbox.length === 0) await bell.next(silence.signal);
      signal?.throwIfAborted();
      const message = inbox.shift() ?? [];
      if (message instanceof Error) throw message;
      return message;
    },
    [Symbol.dispose]() {
      stream.cancel();
    },
  };
}

async function inTime<T>({ runtime, signal }: Watch, read: Promise<T>): Promise<T> {
  using limit = deadline(runtime, READ_MS, { signal, what: 'a read of etcd' });
  return await abortable(read, limit.signal);
}
