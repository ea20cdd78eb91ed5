// A watch of etcd, on a stream of its own. A member that is cut off keeps its streams open and says nothing, so silence is
// checked by a linearizable read: no key is newer than the last event, and there are as many keys as the events account for.
import { ConfigError, type WatchCall, type WatchEvent } from '@quorate/config-and-naming';
import { deadline, describeError, type Runtime } from '@quorate/runtime';
import { isError, withDeadline } from '@quorate/runtime/internal';
import type { IEvent } from 'etcd3';
import { Bell } from '../watch-changes.js';
import { Fingerprint } from './fingerprint.js';
import type { Keyspace, Listing } from './keyspace.js';

interface Watch extends WatchCall {
  readonly keys: Keyspace;
  readonly below: string;
  readonly runtime: Runtime;
  /** Silence is checked after this time, in milliseconds. */
  readonly confirmMs: number;
  /** A read that takes longer ends the watch, in milliseconds. */
  readonly timeoutMs: number;
}

/** The changes after a revision, with a resync wherever etcd has compacted them or has another history. */
export async function* watchEtcd(watch: Watch, after: number): AsyncGenerator<WatchEvent, void, undefined> {
  try {
    const earlier = await inTime(watch, () => listAt(watch, after));
    let diverged = earlier === 'future' && watch.history !== undefined;
    if (typeof earlier === 'object') {
      const fingerprint = new Fingerprint(earlier.entries);
      diverged = (watch.history ?? fingerprint.history) !== fingerprint.history;
      if (!diverged) yield* follow(watch, earlier, fingerprint);
    }
    for (; ; diverged = false) {
      const listing = await inTime(watch, () => watch.keys.list(watch.below));
      const { revision, entries } = listing;
      const fingerprint = new Fingerprint(entries);
      yield {
        type: 'resync',
        revision,
        entries,
        history: fingerprint.history,
        ...(diverged && { diverged }),
      };
      yield* follow(watch, listing, fingerprint);
    }
  } catch (error) {
    if (watch.signal?.aborted !== true) throw error;
  }
}

/** The entries at a revision, if etcd has that revision. */
async function listAt({ keys, below }: Watch, revision: number): Promise<Listing | 'gone' | 'future'> {
  if (revision < 1) return 'gone';
  try {
    return await keys.list(below, revision);
  } catch (error) {
    if (describeError(error).includes('has been compacted')) return 'gone';
    if (describeError(error).includes('is a future revision')) return 'future';
    throw error;
  }
}

/** Yields changes until the next ones cannot be had. */
async function* follow(
  watch: Watch,
  { revision: after, count }: Listing,
  fingerprint: Fingerprint,
): AsyncGenerator<WatchEvent, void, undefined> {
  const { keys, below } = watch;
  using stream = await openStream(watch, after);
  let behindAt: number | undefined;
  for (;;) {
    const events = await stream.next();
    if (events === 'gone') return;
    for (const { type, kv } of events) {
      count += type === 'Delete' ? -1 : Number(kv.create_revision === kv.mod_revision);
      after = Number(kv.mod_revision);
    }
    const changes = [...keys.changes(events)];
    for (const change of changes) {
      fingerprint.update(change);
      yield { ...change, history: fingerprint.history };
    }
    if (changes.length > 0) continue;
    const newer = { ...keys.range(below), min_mod_revision: after + 1, keys_only: true, limit: 1 };
    const now = await inTime(watch, () => keys.client.kv.range(newer, keys.limit()));
    if (now.kvs.length === 0 && Number(now.count) === count && Number(now.header.revision) >= after)
      yield { type: 'current', revision: after, history: fingerprint.history };
    else if (behindAt === after)
      throw new ConfigError('CONFIG_UNREACHABLE', 'a watch of etcd has stalled; watch again');
    else behindAt = after;
  }
}

async function openStream(watch: Watch, after: number) {
  const { keys, below, runtime, confirmMs, signal } = watch;
  const stream = await inTime(watch, () => keys.client.watchClient.watch());
  const bell = new Bell();
  const inbox: (readonly IEvent[] | 'gone' | Error)[] = [];
  const receive = (message: (typeof inbox)[number]): void => {
    inbox.push(message);
    bell.ring();
  };
  const ended = (cause?: unknown): void => {
    // A backlog can come in one message that is too large for the client, and would come again.
    if (describeError(cause).includes('larger than max')) receive('gone');
    else receive(new ConfigError('CONFIG_UNREACHABLE', 'etcd has ended a watch; watch again', { cause }));
  };
  stream.on('error', ended).on('end', ended);
  stream.on('data', ({ events, canceled, cancel_reason, compact_revision }) => {
    if (Number(compact_revision) > 0) receive('gone');
    else if (canceled) ended(cancel_reason);
    else if (events.length > 0) receive(events);
  });
  stream.write({ create_request: { ...keys.range(below), start_revision: after + 1 } });
  return {
    /** The events of the next message, or none after a silence. */
    async next() {
      using silence = deadline(runtime, confirmMs, { signal });
      if (inbox.length === 0) await bell.next(silence.signal);
      signal?.throwIfAborted();
      const message = inbox.shift() ?? [];
      if (isError(message)) throw message;
      return message;
    },
    [Symbol.dispose]() {
      stream.cancel();
    },
  };
}

function inTime<T>({ runtime, signal, timeoutMs }: Watch, read: () => Promise<T>): Promise<T> {
  return withDeadline(runtime, { timeoutMs, signal, what: 'a read of etcd' }, read);
}
