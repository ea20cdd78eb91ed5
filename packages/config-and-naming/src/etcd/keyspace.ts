// How entries are kept in etcd. Keys and values of entries have no NUL, so NUL marks our own additions:
//
//   PREFIX KEY        VALUE                   an entry; it has a lease of its own if it expires
//   PREFIX KEY        VALUE NUL REVISION      an entry that moved to a longer lease, which is no change for watchers
//   PREFIX KEY NUL                            a tombstone: etcd itself reports a deletion and an expiry alike
//   PREFIX NUL ID                             a receipt: the publish with this id took effect
import type { Entry, Snapshot, WatchEvent } from '@quorate/config-and-naming';
import type { Etcd3, IEvent, IKeyValue } from 'etcd3';

/** The part of a client of the package `etcd3` that is used. */
export type EtcdClient = Pick<Etcd3, 'kv' | 'leaseClient' | 'watchClient'>;

/** The keys of one backend. */
export class Keyspace {
  readonly #prefix: string;

  constructor(
    readonly client: EtcdClient,
    prefix: string,
  ) {
    this.#prefix = prefix;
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

  async snapshot(below: string): Promise<Snapshot> {
    const { header, kvs } = await this.client.kv.range(this.range(below));
    return { revision: Number(header.revision), entries: kvs.map((one) => this.entry(one)).filter(isEntry) };
  }

  /** Groups events by revision. etcd never splits a revision between two messages. */
  *changes(events: readonly IEvent[]): Generator<WatchEvent, void, undefined> {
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
