import { errorCode } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { virtualGroup } from './virtual-group.js';

const how = { timeoutMs: 1_000 };

it.each(['write', 'transact'])('reports no conflict with a write that never commits: %s', async (call) => {
  const group = await virtualGroup({ mode: 'primary', suspectMs: 5_000 });
  const old = await group.primary();
  await group.write(old, 'other', 1);
  const node = group.at(old);
  const create = (): Promise<unknown> =>
    call === 'write'
      ? node.write('order', 'paid', { ...how, ifVersion: null })
      : node.transact([{ type: 'write', key: 'order', value: 'paid', ifVersion: null }], how);
  group.isolate(old);
  expect(await group.settled(create()).catch(errorCode)).toBe('UNKNOWN_OUTCOME');
  expect(await group.settled(create()).catch(errorCode)).toMatch(/^(?:NOT_CONFIRMED|UNKNOWN_OUTCOME)$/);
  await group.runtime.advance(20_000);
  group.isolate(old, 'restore');
  await group.settled(group.at(await group.primary()).write('order', 'new', { ifVersion: null }));
  await group.runtime.advance(3_000);
  expect(await group.settled(create()).catch(errorCode)).toBe('VERSION_CONFLICT');
});

it('reports no conflict from a primary that was deposed', async () => {
  const group = await virtualGroup({ mode: 'primary', suspectMs: 5_000 });
  const old = await group.primary();
  await group.write(old, 'order', 'paid');
  group.isolate(old);
  const create = group.at(old).write('order', 'again', { ...how, ifVersion: null });
  expect(await group.settled(create).catch(errorCode)).not.toBe('VERSION_CONFLICT');
});

it.each(['async', 'semi-sync'])(
  'reports a conflict without replicas where writes need none: %s',
  async (ack) => {
    const group = await virtualGroup({ mode: 'primary', suspectMs: 5_000, ack, degradeAfterMs: 100 });
    const primary = await group.primary();
    await group.write(primary, 'order', 'paid');
    group.isolate(primary);
    const create = group.at(primary).write('order', 'again', { ...how, ifVersion: null });
    expect(await group.settled(create).catch(errorCode)).toBe('VERSION_CONFLICT');
  },
);
