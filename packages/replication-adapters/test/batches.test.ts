import { expect, it } from 'vitest';
import { virtualGroup, withMethods } from './virtual-group.js';

const KEYS = Array.from({ length: 20 }, (_, n) => `key ${String(n)}`);

/** A quorum group that counts the requests of `a` for keys, and the reads of the store of `b`. */
async function counted({ maxPayload = 1024 * 1024 } = {}) {
  const group = await virtualGroup({ mode: 'quorum', antiEntropyMs: 600_000 }, undefined, { maxPayload });
  const counts = { requests: 0, reads: 0 };
  await group.start('a', undefined, (transport) =>
    withMethods(transport, {
      request(to, channel, ...rest) {
        if (/\/(?:part|merge)/.test(channel)) counts.requests++;
        return transport.request(to, channel, ...rest);
      },
    }),
  );
  await group.runtime.advance(1_500);
  const disk = group.disk('b');
  const { get } = disk;
  disk.get = (key) => (counts.reads++, get(key));
  const writeAll = async (value: string): Promise<void> => {
    await group.settled(Promise.all(KEYS.map((key) => group.at('a').write(key, value))));
    await group.runtime.advance(50);
  };
  const readAll = (id: string, level: 'newest' | 'eventual') =>
    group.settled(Promise.all(KEYS.map(async (key) => (await group.at(id).read(key, { level })).value)));
  return { counts, writeAll, readAll };
}

it('shares requests among concurrent quorum writes, and reads each key once on an owner', async () => {
  const { counts, writeAll } = await counted();
  await writeAll('old');
  await writeAll('new');
  expect(counts).toEqual({ requests: 8, reads: 2 * KEYS.length });
});

it('writes and reads in a group whose answers do not fit into one message', async () => {
  const { writeAll, readAll } = await counted({ maxPayload: 4_096 });
  const value = 'x'.repeat(500);
  await writeAll('old');
  await writeAll(value);
  for (const found of [await readAll('a', 'newest'), await readAll('c', 'eventual')])
    expect(found).toEqual(KEYS.map(() => value));
});
