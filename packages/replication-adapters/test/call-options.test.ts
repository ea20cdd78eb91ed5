import {
  type MultiPrimaryReplicated,
  type PrimaryReplicated,
  type QuorumReplicated,
} from '@quorate/replication-adapters';
import { pruneBackups } from '@quorate/replication-adapters/backup';
import { describe, expect, it } from 'vitest';
import { dataGroup, type Mode, MODES, storageInMemory } from './data-group.js';

/** Options as a caller without types passes them. */
const untyped = (options: unknown): object => options as object;

const refusalOf = (name: string) => ({ code: 'INVALID_OPTION', option: `options.${name}` });

async function oneNode(mode: Mode) {
  const group = await dataGroup(mode, { members: ['a'] });
  return { ...group, node: group.at('a') };
}

describe.each(MODES)('in the mode %s', (mode) => {
  it('an unknown option is refused with the nearest name, and the call has no effect', async () => {
    const { node, settled } = await oneNode(mode);
    const { version } = await settled(node.write('a', 1, untyped({ timeoutMs: 500, unset: undefined })));
    await expect(node.write('a', 2, untyped({ ttl: 1_000 }))).rejects.toThrow('did you mean ttlMs?');
    await expect(node.write('a', 2, untyped({ version }))).rejects.toMatchObject(refusalOf('version'));
    await expect(node.delete('a', untyped({ version }))).rejects.toMatchObject(refusalOf('version'));
    await expect(node.delete('a', untyped(1_000))).rejects.toThrow('options must be an object of options');
    await expect(node.close(untyped({ timeoutMs: 1 }))).rejects.toMatchObject(refusalOf('timeoutMs'));
    const error = await node.read('a', untyped({ password: 'secret' })).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject(refusalOf('password'));
    expect(String(error)).not.toContain('secret');
    expect((await settled(node.read('a'))).value).toBe(1);
  });

  it('a value that JSON cannot hold is refused by name', async () => {
    const { node, settled } = await oneNode(mode);
    await expect(settled(node.write('a', undefined))).rejects.toMatchObject({
      code: 'INVALID_OPTION',
      option: 'value',
    });
  });
});

it.each(['primary', 'consensus'] as const)(
  'a number is no version, and changes nothing: %s',
  async (mode) => {
    const { node, settled } = await oneNode(mode);
    const options = untyped({ ifVersion: 3 });
    const refusal = { code: 'INVALID_OPTION', option: 'ifVersion' };
    await expect(settled(node.write('a', 1, options))).rejects.toMatchObject(refusal);
    await expect(settled(node.delete('a', options))).rejects.toMatchObject(refusal);
    expect((await settled(node.read('a'))).value).toBeUndefined();
  },
);

it('counters, sets, maps, stepDown and pruneBackups refuse one too', async () => {
  const merging = (await oneNode('multi-primary')).node as MultiPrimaryReplicated<unknown>;
  const primary = (await oneNode('primary')).node as PrimaryReplicated<unknown>;
  const [counter, set, map] = [merging.counter('c'), merging.set('s'), merging.map('m')];
  const options = untyped({ ttlMs: 1 });
  const calls = [
    () => counter.add(1, options),
    () => counter.value(options),
    () => set.add([1], options),
    () => set.values(options),
    () => set.delete([1], options),
    () => map.set('f', 1, options),
    () => map.entries(options),
    () => map.delete('f', options),
    () => primary.stepDown(options),
    () => pruneBackups(storageInMemory(), { keep: 1, ...options }),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject(refusalOf('ttlMs'));
});

it('a result with a context can be the options of a write, and one without a context cannot', async () => {
  const { node, settled } = await oneNode('quorum');
  await settled(node.write('a', 1));
  const quorum = node as QuorumReplicated<unknown>;
  const seen = await settled(quorum.read('a'));
  const [item] = (await settled(node.scan())).items;
  await settled(node.write('a', 2, seen));
  await settled(node.write('a', 3, item));
  expect((await settled(quorum.read('a'))).siblings.toSorted()).toEqual([2, 3]);

  const primary = await oneNode('primary');
  const read = await primary.settled(primary.node.read('a'));
  await expect(primary.node.write('a', 1, read)).rejects.toMatchObject({ code: 'INVALID_OPTION' });
});

it.each(['primary', 'consensus'] as const)(
  "the group's timeoutMs limits each call that names none: %s",
  async (mode) => {
    const { at, isolate, settled, runtime } = await dataGroup(mode, { options: { timeoutMs: 700 } });
    isolate('a');
    const node = at('a');
    await runtime.advance(10_000);
    const level = 'newest';
    const calls = [
      node.write('k', 1, { timeoutMs: 300 }),
      node.write('k', 1),
      node.delete('k'),
      node.read('k', { level }),
      node.readMany(['k'], { level }),
      node.scan({ level }),
      node.update('k', () => 1),
      node.transact([{ type: 'delete', key: 'k' }]),
    ];
    const beganMs = runtime.monotonic();
    const waits = calls.map((call) => call.catch(() => Math.round(runtime.monotonic() - beganMs)));
    expect(await settled(Promise.all(waits))).toEqual([300, ...Array<number>(7).fill(700)]);
    await expect(dataGroup(mode, { options: { timeoutMs: 0 } })).rejects.toThrow(/timeoutMs/);
  },
);
