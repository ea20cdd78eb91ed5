import {
  type KvChangesAnswer,
  type KvPlace,
  type KvStep,
  KvMachine,
  kvTransaction,
} from '@quorate/replicated-log/kv';
import { elementsVisited } from '@quorate/testing';
import { expect, it } from 'vitest';
import { decodeKvCommand } from '../src/core/kv-format.js';

const value = Uint8Array.of(1);
const put = (key: string, more: object = {}): KvStep => ({ type: 'put', key, value, ...more });
const apply = (machine: KvMachine, index: number, timeMs: number, ...steps: KvStep[]) =>
  machine.apply([{ index, term: 1, timeMs, data: kvTransaction(steps) }])[0];
const changesOf = (machine: KvMachine, after: KvPlace, limit = 100) =>
  (machine.query({ type: 'changes', after, limit }) as KvChangesAnswer).recent?.changes?.map(
    ({ key, item }) => (item === undefined ? `-${key}` : key),
  );

it('applies all steps of a transaction, or names the one whose condition fails', () => {
  const machine = new KvMachine();
  expect(apply(machine, 1, 0, put('a'), put('b'))).toEqual({ applied: true, version: 1 });
  expect(apply(machine, 2, 0, put('c'), { type: 'check', key: 'b', ifVersion: 0 })).toEqual({
    applied: false,
    version: 1,
  });
  apply(machine, 3, 0, { type: 'delete', key: 'a', ifVersion: 1 }, put('d', { ifVersion: 0 }));
  expect(machine.query({ type: 'range', from: '', limit: 9 }).map(([key]) => key)).toEqual(['b', 'd']);
});

it('writes a transaction in a version of its own', () => {
  const bytes = kvTransaction([put('a', { ttlMs: 5 }), { type: 'check', key: 'b', ifVersion: 7 }]);
  expect(Buffer.from(bytes).toString('hex')).toBe('02' + '0106010901610501' + '00016207');
  expect(() => decodeKvCommand(bytes)).toThrow(/unknown version/);
  expect(() => {
    new KvMachine().check(bytes.subarray(0, -1));
  }).toThrow(/MALFORMED/);
});

it('has the changes behind a place, and says when a snapshot has left some out', async () => {
  const [machine, restored] = [new KvMachine(), new KvMachine()];
  apply(machine, 1, 100, put('a', { ttlMs: 50 }), put('b'));
  machine.advance(170);
  await restored.restore(machine.snapshot());
  for (const one of [machine, restored])
    for (const index of [3, 4]) apply(one, index, 200, put(String(index)));
  expect(changesOf(machine, { index: 0, timeMs: 0 }, 1)).toEqual(['a', 'b']);
  expect(changesOf(machine, { index: 1, timeMs: 100 })).toEqual(['-a', '3', '4']);
  expect(changesOf(restored, { index: 1, timeMs: 100 })).toBeUndefined();
  expect(changesOf(restored, { index: 3, timeMs: 200 })).toEqual(['4']);
});

it('visits no other keys for a range or an expiry', () => {
  const visitsAt = (size: number): number => {
    const machine = new KvMachine();
    apply(machine, 1, 0, ...Array.from({ length: size }, (_, at) => put(String(at), { ttlMs: 1 + at })));
    machine.query({ type: 'range', from: '', limit: 1 });
    return elementsVisited(() => {
      machine.advance(1);
      return machine.query({ type: 'range', from: '', limit: 20 });
    });
  };
  expect(visitsAt(2_000)).toBe(visitsAt(200));
});
