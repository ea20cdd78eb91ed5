import { type KvAllAnswer, type KvQuery, KvMachine, kvTransaction } from '@quorate/replicated-log/kv';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

const value = Uint8Array.of(1);

function apply(machine: KvMachine, steps: Parameters<typeof kvTransaction>[0], index = 1): void {
  machine.apply([{ index, term: 1, timeMs: 0, data: kvTransaction(steps) }]);
}

function filled(keys: number): KvMachine {
  const machine = new KvMachine();
  for (let from = 0; from < keys; from += 500) {
    const names = Array.from({ length: 500 }, (_, at) => `item/${String(((from + at) * 7_919) % keys)}`);
    apply(
      machine,
      names.map((key) => ({ type: 'put', key, value })),
    );
  }
  return machine;
}

/** Counts the keys that synchronous work looks up in a map, compares with a prefix, or reads as entries of a map. */
function keysRead(work: () => unknown): number {
  let count = 0;
  const originals = [
    [Map.prototype, 'get'],
    [String.prototype, 'startsWith'],
    [String.prototype, 'charCodeAt'],
    [Map.prototype, Symbol.iterator],
  ].map(([owner, name]) => {
    const original = Reflect.get(owner as object, name as string) as (...args: unknown[]) => unknown;
    Reflect.set(owner as object, name as string, function (this: Map<unknown, unknown>, ...args: unknown[]) {
      count += name === Symbol.iterator ? this.size : 1;
      return original.apply(this, args);
    });
    return () => Reflect.set(owner as object, name as string, original);
  });
  try {
    work();
  } finally {
    for (const restore of originals) restore();
  }
  return count;
}

describe('a key-value store of 20,000 keys', () => {
  const machine = filled(20_000);

  it.each<KvQuery>([
    { type: 'list', prefix: 'item/', limit: 10 },
    { type: 'list', prefix: 'item/', after: 'item/5', limit: 10 },
    { type: 'list', prefix: 'item/1999', limit: Infinity },
    { type: 'list', prefix: 'absent/', limit: Infinity },
    { type: 'range', from: 'item/5', limit: 10 },
  ])('reads about as many keys as it returns for %j, also after a restore', async (query) => {
    const restored = new KvMachine();
    await restored.restore(machine.snapshot());
    // Each of up to eleven keys is compared, hashed character by character, and looked up twice.
    for (const one of [machine, restored]) expect(keysRead(() => one.query(query))).toBeLessThan(11 * 14);
    expect(restored.query(query)).toEqual(machine.query(query));
  });

  it('reads no key to begin a snapshot', () => {
    expect(keysRead(() => machine.snapshot().next())).toBe(0);
  });
});

it('lists by UTF-16 and ranges by UTF-8 what a plain set has', async () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'b', '\0', '\ue000', '\uffff', '😀'), maxLength: 3 });
  const writes = fc.array(
    fc.tuple(
      text.filter((key) => key !== ''),
      fc.boolean(),
    ),
    { maxLength: 80, size: 'max' },
  );
  const limits = fc.constantFrom(0, 1, 3, Infinity);
  await fc.assert(
    fc.property(writes, text, fc.option(text, { nil: undefined }), limits, (steps, prefix, after, limit) => {
      const [machine, model] = [new KvMachine(), new Set<string>()];
      for (const [key, isPut] of steps) {
        apply(machine, [isPut ? { type: 'put', key, value } : { type: 'delete', key }]);
        model[isPut ? 'add' : 'delete'](key);
      }
      const keysOf = (query: KvQuery): string[] => machine.query(query).map(([key]) => key);
      const listed = [...model].filter(
        (key) => key.startsWith(prefix) && (after === undefined || key > after),
      );
      expect(keysOf({ type: 'list', prefix, limit, ...(after !== undefined && { after }) })).toEqual(
        listed.sort().slice(0, limit),
      );
      const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));
      const ranged = [...model].filter((key) => byBytes(key, prefix) >= 0).sort(byBytes);
      expect(keysOf({ type: 'range', from: prefix, limit })).toEqual(ranged.slice(0, limit));
    }),
  );
});

it('answers `all` with the keys of that moment, in pages', () => {
  const machine = filled(1_000);
  const { pages = [] }: KvAllAnswer = machine.query({ type: 'all' });
  apply(machine, [{ type: 'delete', key: 'item/999' }]);
  expect([...pages].map(({ length }) => length)).toEqual([256, 256, 256, 232]);
});

it('lists every key of a long prefix', () => {
  expect(filled(1_000).query({ type: 'list', prefix: 'item/', limit: 900 })).toHaveLength(900);
});
