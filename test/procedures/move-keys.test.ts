// @tier slow
import { createRing, inRange, migrate, plan, type Ring } from '@quorate/hash-ring';
import { Redis } from 'ioredis';
import { expect, it, onTestFinished } from 'vitest';
import { procedure } from './harness/page.js';
import { server } from './harness/servers.js';
import { traffic } from './harness/traffic.js';

const page = procedure('docs/hash-ring/moving-keys.md#add-or-remove-a-server');
const REPLICAS = 2;
const KEYS = Array.from({ length: 200 }, (_, n) => `key-${n}`);
/** A server's keys are a sorted set, whose scores are the versions. An odd version is a deletion. */
const SET = 'keys';

it('servers are added, removed and added again, and no deleted key returns', async () => {
  const sweep = await page.program('function sweep', { result: 'sweep' });
  const servers = new Map<string, Redis>();
  for (const id of 'abcde') {
    const redis = new Redis((await server('redis')).url);
    onTestFinished(() => redis.disconnect());
    servers.set(id, redis);
  }
  const at = (id: string) => servers.get(id);
  const first = createRing(['a', 'b', 'c']);
  let clients = { reads: first, writes: [first], storeDeletions: false };
  const ledger = new Map<string, number | undefined>();

  async function write(key: string, version: number) {
    const { writes, storeDeletions } = clients;
    const isDeletion = version % 2 === 1;
    for (const id of new Set(writes.flatMap((ring) => ring.pick(key, REPLICAS)))) {
      await (isDeletion && !storeDeletions ? at(id).zrem(SET, key) : at(id).zadd(SET, 'GT', version, key));
    }
    ledger.set(key, isDeletion ? undefined : version);
  }
  async function read(id: string, key: string) {
    const version = Number((await at(id).zscore(SET, key)) ?? 1);
    return version % 2 === 1 ? undefined : version;
  }
  for (const key of KEYS) await write(key, 0);
  const requests = traffic(
    async (n) => {
      const key = KEYS[(n * 7) % KEYS.length];
      for (const id of clients.reads.pick(key, REPLICAS)) expect(await read(id, key)).toBe(ledger.get(key));
      await write(key, 2 * (n + 1) + (n % 3 === 0 ? 1 : 0));
    },
    { everyMs: 1 },
  );
  async function tellClients(change: Partial<typeof clients>) {
    clients = { ...clients, ...change };
    await requests.more(30);
  }

  /** Steps 1 and 2. */
  async function copy(after: Ring, { abortAt = 2 } = {}) {
    await tellClients({ writes: [clients.reads, after], storeDeletions: true });
    const stop = new AbortController();
    const migrating = migrate(
      plan(clients.reads, after, { replicas: REPLICAS }),
      async (move) => {
        for (const key of KEYS.filter((one) => inRange(move, after.token(one)))) {
          const version = await at(move.from[0]).zscore(SET, key);
          if (version !== null) await at(move.to).zadd(SET, 'GT', version, key);
        }
      },
      {
        signal: stop.signal,
        onProgress: ({ fraction }) => {
          if (fraction > abortAt) stop.abort();
        },
      },
    );
    await (abortAt < 1 ? expect(migrating).rejects.toThrow() : migrating);
  }
  /** Steps 3 to 6. */
  async function finish(placement: Ring) {
    await tellClients({ reads: placement });
    await tellClients({ writes: [placement] });
    for (const [id, redis] of servers) {
      const keys = await redis.zrange(SET, 0, '-1');
      await sweep(placement, { id, keys: () => keys, delete: (key: string) => redis.zrem(SET, key) });
    }
    await tellClients({ storeDeletions: false });
    const removeDeletions = `for _, key in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do
      if redis.call('ZSCORE', KEYS[1], key) % 2 == 1 then redis.call('ZREM', KEYS[1], key) end end`;
    for (const redis of servers.values()) await redis.eval(removeDeletions, 1, SET);
    await requests.more(KEYS.length);
  }
  async function change(members: { add: string[] } | { remove: string[] }) {
    const after = clients.reads.with(members);
    await copy(after);
    await finish(after);
  }

  // Mishap: a change is aborted and rolled back, and the next one is overtaken by a third.
  await copy(first.with({ add: ['d'] }), { abortAt: 0.8 });
  await finish(first);
  await copy(first.with({ add: ['d'] }), { abortAt: 0.8 });
  await change({ add: ['d', 'e'] });
  await change({ remove: ['e'] });
  await change({ add: ['e'] });

  await requests.stop();
  expect(requests.failed).toEqual([]);
  for (const key of KEYS) {
    const owners = clients.reads.pick(key, REPLICAS);
    for (const id of servers.keys())
      expect(await read(id, key), `${key} on ${id}`).toBe(owners.includes(id) ? ledger.get(key) : undefined);
  }
});
