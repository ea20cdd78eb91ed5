// The promises of the README and of the table of modes for a group that lacks members or their disks.
import { memoryStore } from '@quorate/replication-adapters';
import { describe, expect, it } from 'vitest';
import { copyOf } from './changing-disk.js';
import { dataGroup } from './data-group.js';
import { virtualGroup } from './virtual-group.js';

describe('a group with a primary', () => {
  it('takes no write until every member has been up once', async () => {
    const { stop, start, write, read } = await virtualGroup({ mode: 'primary' });
    await stop('a', 'b', 'c');
    await start('a', memoryStore());
    await start('b', memoryStore());
    await expect(write('a', 'order', 'open')).rejects.toMatchObject({ code: 'NO_PRIMARY' });
    await start('c', memoryStore());
    await write('a', 'order', 'open');
    await stop('c');
    await write('a', 'order', 'paid');
    expect(await read('b', 'order', { level: 'newest' })).toBe('paid');
  });

  it('keeps its primary with a majority, but elects none with fewer than all but `copies` members', async () => {
    const group = await virtualGroup({ mode: 'primary', copies: 1 }, ['a', 'b', 'c', 'd', 'e']);
    const primary = await group.primary();
    await group.write(primary, 'order', 'open');
    await group.runtime.advance(500);
    const [one = '', two = '', present = ''] = group.members.filter((id) => id !== primary);
    await group.stop(one, two);
    await group.runtime.advance(10_000);
    await group.write(present, 'order', 'paid');

    group.isolate(primary);
    await group.start(one);
    await group.runtime.advance(10_000);
    for (const id of [primary, present])
      await expect(group.settled(group.at(id).write('order', 'sent'))).rejects.toMatchObject({
        code: 'NO_PRIMARY',
      });
    await group.start(two);
    expect(await group.read(present, 'order', { level: 'newest', timeoutMs: 30_000 })).toBe('paid');
  });

  it('loses a write with more than `copies` disks', async () => {
    const group = await virtualGroup({ mode: 'primary' });
    const primary = await group.primary();
    const [replica = '', away = ''] = group.members.filter((id) => id !== primary);
    await group.write(primary, 'order', 'open');
    await group.runtime.advance(500);
    await group.stop(away);
    await group.write(primary, 'order', 'paid');
    await group.stop(primary, replica);
    for (const id of [primary, replica]) await group.start(id, memoryStore());
    await group.start(away);
    expect(await group.read(away, 'order', { level: 'newest', timeoutMs: 30_000 })).toBe('open');
  });

  it('has a store refuse to drop writes that the other members have lost', async () => {
    const group = await virtualGroup({ mode: 'primary' });
    await group.write('a', 'order', 'open');
    await group.runtime.advance(500);
    const [a, b] = [await copyOf(group.disk('a')), await copyOf(group.disk('b'))];
    // The second write tells every store that the first one is committed.
    for (const key of ['order', 'invoice']) {
      await group.write('a', key, 'paid');
      await group.runtime.advance(500);
    }
    await group.stop('a', 'b', 'c');
    await group.start('a', a);
    await group.start('b', b);
    await group.write('a', 'order', 'cancelled');
    const kept = await group.disk('c').read(0, Infinity);
    await group.start('c');
    await group.runtime.advance(20_000);
    expect(await group.read('c', 'order')).toBe('STORE_DIVERGED');
    expect(await group.disk('c').read(0, Infinity)).toEqual(kept);
  });
});

it.each([
  { mode: 'primary', options: { ack: 'async' } },
  { mode: 'primary', options: { ack: 'semi-sync' } },
  { mode: 'primary', options: { ack: 'sync' } },
  { mode: 'consensus', options: {} },
] as const)(
  'in a partition the majority writes, and the other side answers eventual reads: $mode $options',
  async ({ mode, options }) => {
    const { runtime, settled, at, isolate, values } = await dataGroup(mode, { options });
    await settled(at('a').write('order', 'open'));
    await runtime.advance(500);
    isolate('a');
    await runtime.advance(3_000);
    await settled(at('b').write('order', 'paid'));
    await expect(settled(at('a').write('order', 'cancelled', { timeoutMs: 500 }))).rejects.toMatchObject({
      code: 'NO_PRIMARY',
    });
    expect(await values('order')).toEqual(['open', 'paid', 'paid']);
    isolate('a', 'restore');
    await runtime.advance(5_000);
    expect(await values('order')).toEqual(['paid', 'paid', 'paid']);
  },
);

it('a replica that is still copying has the primary answer its reads', async () => {
  const group = await virtualGroup({ mode: 'primary', keepEntries: 2 }, undefined, { maxPayload: 16_384 });
  const primary = await group.primary();
  const away = primary === 'a' ? 'b' : 'a';
  await group.write(primary, 'order', 'open');
  await group.runtime.advance(500);
  await group.stop(away);
  for (let n = 0; n < 30; n++) await group.write(primary, `key ${String(n)}`, 'x'.repeat(5_000));
  await group.write(primary, 'order', 'paid');
  await group.runtime.advance(1_000);
  await group.start(away);
  // The node learns with its first page that it has missed compacted entries.
  while ((await group.disk(away).get('key 0')) === undefined) await group.runtime.advance(1);
  expect(await group.read(away, 'order')).toBe('paid');
  expect(group.at(away).status().complete).toBe(false);
});
