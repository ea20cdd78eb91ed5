// How entries are kept in etcd. Keys and values of entries have no NUL, so NUL marks our own additions:
//
//   PREFIX KEY        VALUE                   an entry; it has a lease of its own if it expires
//   PREFIX KEY        VALUE NUL REVISION      an entry that moved to a longer lease, which is no change for watchers
//   PREFIX KEY NUL                            a tombstone: etcd itself reports a deletion and an expiry alike
//   PREFIX NUL ID                             a receipt: the publish with this id took effect
import type { Entry, WatchEvent } from '@quorate/config-and-naming';
import { systemRuntime } from '@quorate/runtime';
import type { Etcd3, IEvent, IKeyValue } from 'etcd3';

/** The part of a client of the package `etcd3` that is used. */
export type EtcdClient = Pick<Etcd3, 'kv' | 'leaseClient' | 'watchClient'>;

/** Entries of the largest size that fit into gRPC's default limit of 4 MiB for one answer. */
const ENTRIES_PER_PAGE = 15;
const KEYS_PER_PAGE = 5_000;
const PAGES_AT_ONCE = 8;

/** The entries below a prefix at one revision. `count` includes tombstones and receipts. */
export interface Listing {
  readonly revision: number;
  readonly entries: readonly Entry[];
  readonly count: number;
}

type Change = Extract<WatchEvent, { readonly type: 'change' }>;

/** The keys of one backend. */
export class Keyspace {
  readonly #prefix: string;
  /** The deadline of each attempt of a request, in milliseconds. */
  readonly attemptMs: number;

  constructor(
    readonly client: EtcdClient,
    prefix: string,
    attemptMs: number,
  ) {
    this.#prefix = prefix;
    this.attemptMs = attemptMs;
  }

  /**
   * Options for a request. At their deadline the client drops its connection, and repeats the request at another member. It
   * reads them for each attempt.
   */
  limit(attemptMs: number = this.attemptMs): { readonly deadline: number } {
    return {
      get deadline() {
        return systemRuntime.now() + attemptMs;
      },
    };
  }

  key(key: string): Buffer {
    return Buffer.from(this.#prefix + key);
  }

  range(below: string): { readonly key: Buffer; readonly range_end: Buffer } {
    const key = this.key(below);
    // UTF-8 never has the byte 0xff.
    return { key, range_end: Buffer.concat([key, Uint8Array.of(0xff)]) };
  }

  entry(stored: IKeyValue): Entry {
    const [value = '', revision = stored.mod_revision] = stored.value.toString().split('\0');
    return { key: stored.key.toString().slice(this.#prefix.length), value, revision: Number(revision) };
  }

  /** Reads the entries below a prefix at a revision, by default the newest, in answers of a size that every client takes. */
  async list(below: string, at = 0): Promise<Listing> {
    const { kv } = this.client;
    const range = this.range(below);
    const first = await kv.range({ ...range, revision: at, limit: ENTRIES_PER_PAGE }, this.limit());
    const revision = at === 0 ? Number(first.header.revision) : at;
    const stored = [...first.kvs];
    for (let { more } = first; more;) {
      const rest = { ...range, key: behind(stored), revision, keys_only: true, limit: KEYS_PER_PAGE };
      const names = await kv.range(rest, this.limit());
      for (const batch of chunksOf(chunksOf(names.kvs, ENTRIES_PER_PAGE), PAGES_AT_ONCE)) {
        const reads = batch.map((page) =>
          kv.range({ key: page[0]?.key ?? range.key, range_end: behind(page), revision }, this.limit()),
        );
        for (const { kvs } of await Promise.all(reads)) stored.push(...kvs);
      }
      ({ more } = names);
    }
    return { revision, entries: stored.map((one) => this.entry(one)).filter(isEntry), count: stored.length };
  }

  /** Groups events by revision. etcd never splits a revision between two messages. */
  *changes(events: readonly IEvent[]): Generator<Change, void, undefined> {
    const revisions = new Map<number, Record<IEvent['type'], Entry[]>>();
    for (const { type, kv } of events) {
      const group = revisions.get(Number(kv.mod_revision)) ?? { Put: [], Delete: [] };
      revisions.set(Number(kv.mod_revision), group);
      group[type].push(this.entry(kv));
    }
    for (const [revision, { Put: written, Delete: deleted }] of revisions) {
      const entries = written.filter((one) => isEntry(one) && one.revision === revision);
      const removed = deleted
        .filter(isEntry)
        .map(({ key }) => ({ key, expired: !written.some((one) => one.key === `${key}\0`) }));
      if (entries.length + removed.length > 0) yield { type: 'change', revision, entries, removed };
    }
  }
}

function isEntry({ key }: Entry): boolean {
  return !key.includes('\0');
}

/** The first possible key after the last of these. */
function behind(stored: readonly IKeyValue[]): Buffer {
  return Buffer.concat([...stored.slice(-1).map(({ key }) => key), Uint8Array.of(0)]);
}

function chunksOf<T>(items: readonly T[], size: number): T[][] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, at) =>
    items.slice(at * size, (at + 1) * size),
  );
}
