import { type MultiPrimaryReplicated, type PrimaryReplicated } from '@quorate/replication-adapters';
import { pruneBackups } from '@quorate/replication-adapters/backup';
import { errorCode } from '@quorate/runtime';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { dataGroup, type Mode, MODES, storageInMemory } from './data-group.js';

/** Options as a caller without types passes them. */
const untyped = (options: unknown): never => options as never;

async function reportingGroup(mode: Mode) {
  const reports: Error[] = [];
  const onError = (error: Error): void => void reports.push(error);
  const group = await dataGroup(mode, { members: ['a'], options: { onError } });
  const calls = (): string[] => reports.map(({ message }) => String(/(\S+) ignored/.exec(message)?.[1]));
  return { ...group, node: group.at('a'), reports, calls };
}

describe.each(MODES)('in the mode %s', (mode) => {
  it('an unknown option is reported once with the nearest name, and the call goes on', async () => {
    const { node, settled, reports, calls } = await reportingGroup(mode);
    await settled(node.write('a', 1, untyped({ ttlMs: 1_000, timeoutMs: 500, unset: undefined })));
    expect(reports).toEqual([]);
    for (const value of [1, 2]) await settled(node.write('a', value, untyped({ ttl: 1_000 })));
    expect(reports.map(({ cause }) => errorCode(cause))).toEqual(['UNKNOWN_OPTION']);
    expect(reports[0]?.message).toContain('no option "ttl"; did you mean ttlMs?');
    expect((await settled(node.read('a', untyped({ password: 'secret' })))).value).toBe(2);
    await settled(node.delete('a', untyped(1_000)));
    await settled(node.close(untyped({ timeoutMs: 1 })));
    expect(calls()).toEqual(['write', 'read', 'delete', 'close']);
    expect(reports.join()).not.toContain('secret');
  });

  it('a value that JSON cannot hold is refused by name', async () => {
    const { node, settled } = await reportingGroup(mode);
    await expect(settled(node.write('a', undefined))).rejects.toMatchObject({
      code: 'INVALID_OPTION',
      option: 'value',
    });
  });
});

it.each(['primary', 'consensus'] as const)(
  'a number is no version, and changes nothing: %s',
  async (mode) => {
    const { node, settled } = await reportingGroup(mode);
    const options = untyped({ ifVersion: 3 });
    const refusal = { code: 'INVALID_OPTION', option: 'ifVersion' };
    await expect(settled(node.write('a', 1, options))).rejects.toMatchObject(refusal);
    await expect(settled(node.delete('a', options))).rejects.toMatchObject(refusal);
    expect((await settled(node.read('a'))).value).toBeUndefined();
  },
);

it('counters, sets, maps and stepDown report one too', async () => {
  const { node, settled, calls } = await reportingGroup('multi-primary');
  const merging = node as MultiPrimaryReplicated<unknown>;
  const [counter, set, map] = [merging.counter('c'), merging.set('s'), merging.map('m')];
  const options = untyped({ ttlMs: 1 });
  await settled(Promise.all([counter.add(1, options), set.add([1], options), map.set('f', 1, options)]));
  await settled(Promise.all([counter.value(options), set.values(options), map.entries(options)]));
  await settled(Promise.all([set.delete([1], options), map.delete('f', options)]));
  expect(new Set(calls()).size).toBe(8);

  const primary = await reportingGroup('primary');
  await primary.settled((primary.node as PrimaryReplicated<unknown>).stepDown(options));
  expect(primary.calls()).toEqual(['stepDown']);
});

it('data that is passed as options causes a bounded number of reports', async () => {
  const { node, settled, reports } = await reportingGroup('causal');
  await settled(node.read('a', untyped(Array.from({ length: 1_000 }, () => 1))));
  expect(reports).toHaveLength(100);
});

it('a function without onError warns', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => {
    warn.mockRestore();
  });
  await pruneBackups(storageInMemory(), untyped({ keep: 1, olderThanMs: 5 }));
  expect(String(warn.mock.calls[0]?.[0])).toMatch(/pruneBackups ignored an option.*olderThanMs/);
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
