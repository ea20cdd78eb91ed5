// Stores that are filled through their own interfaces: on Redis, and in memory.
import assert from 'node:assert/strict';
import type { Backend } from '@quorate/config-and-naming';
import { redisBackend } from '@quorate/config-and-naming/redis';
import { redisInbox } from '@quorate/outbox-and-event-sync/redis';
import type { Entry, ReplicaStore } from '@quorate/replication-adapters';
import { redisStore } from '@quorate/replication-adapters/redis';
import { redisBarrier } from '@quorate/tcc-saga/redis';
import type { Redis } from 'ioredis';
import { type Subject, unused } from './growth.js';

export const range = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => from + at);

export function configOperations(backend: Backend) {
  let revision = 0;
  return {
    async publish() {
      const key = unused();
      const result = await backend.publish([
        { key: 'own/a', value: 'v', ttlMs: 3_600_000 },
        { key, value: null, ifRevision: 0 },
      ]);
      ({ revision } = result);
    },
    renew: async () => assert.deepEqual(await backend.renew(['own/a'], 3_600_000), ['own/a']),
    get: async () => assert.equal((await backend.get('own/')).entries.length, 1),
    async watch() {
      for await (const { type } of backend.watch('own/', revision - 1)) {
        assert.equal(type, 'change');
        break;
      }
    },
  };
}

export function replicaSubject(store: ReplicaStore): Subject {
  const head = { epoch: 1, notes: '' };
  let last = 0;
  const append = async (keys: readonly string[]) => {
    const entries = keys.map((key, at): Entry => ({
      seq: last + at + 1,
      epoch: 1,
      atMs: 0,
      hash: 'ab',
      key,
      value: key === 'gone' ? undefined : new Uint8Array(8),
    }));
    await store.append(head, last, entries);
    last += keys.length;
  };
  return {
    grow: (from, to) => append(range(from, to).map((n) => `k${n}`)),
    flat: {
      'load and peek': () => store.load().then(() => store.peek?.()),
      get: async () => assert.equal((await store.get('k7'))?.seq, 8),
      at: async () => assert.equal((await store.at(8))?.key, 'k7'),
      read: async () => assert.equal((await store.read(7, 100))[0]?.key, 'k7'),
      'append and truncate': async () => {
        await append(['k1']);
        await store.truncate(head, last, --last);
      },
      'append and compact': async (before = last) => {
        await append(['k2', 'k2', 'gone', 'k3']);
        await store.compact(last - 1, last - 1, { to: before, reap: before });
      },
    },
  };
}

/** Their keys begin with `prefix`. */
export const REDIS_SUBJECTS: Record<string, (client: Redis, prefix: string) => Subject> = {
  config(client, prefix) {
    const backend = redisBackend(client, { prefix });
    const { get, ...flat } = configOperations(backend);
    return {
      async grow(from, to) {
        for (let at = from; at < to; at += 100)
          await backend.publish(
            range(at, at + 100).map((n) => ({ key: `other/${n}`, value: 'v', ttlMs: 3_600_000 })),
          );
      },
      flat,
      linear: { get },
    };
  },
  'replica store': (client, prefix) => replicaSubject(redisStore(client, { prefix })),
  'inbox and barrier'(client, prefix) {
    const inbox = redisInbox(client, { consumer: 'c', prefix });
    const headers = () => ({ 'key-sequence': `${unused()}:1` });
    return {
      grow: (from, to) => client.hset(`${prefix}:c:series`, ...range(from, to).flatMap((n) => [`s${n}`, 1])),
      flat: {
        once: () => inbox.once({ id: unused(), topic: 't', key: 'k', headers: headers() }, () => 1),
        try: () =>
          redisBarrier(client, { gid: unused(), branch: 'b', op: 'try' }, { script: 'return 1', prefix }),
      },
    };
  },
};
