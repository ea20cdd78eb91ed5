import { createLogTransactions, type LogTransactions } from '@quorate/atomic-commit/ordered-log';
import { deferred } from '@quorate/runtime';
import * as fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { decodeIntention, decodeState, encodeIntention, encodeState } from '../src/core/log-format.js';
import { type Intention, LogState } from '../src/core/log-state.js';
import { logCluster, type LogMember } from './log-cluster.js';

let members: readonly LogMember[];
let clients: readonly LogTransactions[];
let count = 0;

beforeAll(async () => {
  members = await logCluster(['a', 'b', 'c']);
  clients = members.map(({ log }) => createLogTransactions({ log }));
});

afterAll(async () => {
  for (const client of clients) await client.close();
  await Promise.all(members.map((member) => member.close()));
});

function client(index: number): LogTransactions {
  const found = clients[index % clients.length];
  if (found === undefined) throw new Error('no client');
  return found;
}

/** Keys of two databases that no other test uses, with these values. */
async function keys(left: unknown, right: unknown): Promise<readonly [string, string]> {
  const test = String(count++);
  const pair = [`orders/${test}/x`, `stock/${test}/y`] as const;
  await client(0).transact((tx) => {
    tx.put(pair[0], left);
    tx.put(pair[1], right);
    return Promise.resolve();
  });
  return pair;
}

describe('isolation across databases in the log-based manager', () => {
  it('forbids dirty reads: nothing is visible before it is in the log', async () => {
    const [x] = await keys(1, 1);
    const read = deferred();
    const written = deferred();
    const writer = client(0).transact(async (tx) => {
      tx.put(x, 2);
      written.resolve();
      await read.promise;
    });
    await written.promise;
    expect((await client(1).transact((tx) => tx.get(x))).result).toBe(1);
    read.resolve();
    await writer;
    expect((await client(1).transact((tx) => tx.get(x))).result).toBe(2);
  });

  it('passes on only errors of work that saw a state which existed', async () => {
    const [x, y] = await keys(1, 0);
    let runs = 0;
    const outcome = client(0).transact(async (tx) => {
      const left = Number(await tx.get(x));
      if (runs++ === 0) {
        await client(0).transact((other) => {
          other.put(x, 0);
          other.put(y, 1);
          return Promise.resolve();
        });
      }
      tx.put(x, 'never');
      throw new Error(`the sum is ${String(left + Number(await tx.get(y)))}`);
    });
    await expect(outcome).rejects.toThrow('the sum is 1');
    expect((await client(0).transact((tx) => tx.get(x))).result).toBe(0);
  });

  it('forbids non-repeatable reads and half of a commit: the reader runs again', async () => {
    const [x, y] = await keys(1, 1);
    let runs = 0;
    const { result } = await client(1).transact(async (tx) => {
      const left = await tx.get(x);
      if (runs++ === 0) {
        await client(0).transact((other) => {
          other.put(x, 2);
          other.put(y, 2);
          return Promise.resolve();
        });
        await client(1).transact((other) => other.get(x));
      }
      return [left, await tx.get(y)];
    });
    expect(result).toEqual([2, 2]);
    expect(runs).toBe(2);
  });

  it('forbids phantoms', async () => {
    const [x] = await keys(1, 1);
    const shelf = x.slice(0, -1);
    let runs = 0;
    await client(0).transact(async (tx) => {
      const listed = await tx.list(shelf);
      if (runs++ === 0) {
        await client(1).transact((other) => {
          other.put(`${shelf}z`, 1);
          return Promise.resolve();
        });
      }
      tx.put(x, listed.length);
    });
    expect((await client(2).transact((tx) => tx.get(x))).result).toBe(2);
  });

  it('forbids write skew across two databases', async () => {
    const [x, y] = await keys(1, 1);
    // Each may take one away as long as the other is there.
    const take = (mine: string, other: string, who: number): Promise<unknown> =>
      client(who).transact(async (tx) => {
        if ((await tx.get(other)) === 1) tx.put(mine, 0);
      });
    await Promise.all([take(x, y, 0), take(y, x, 1)]);
    const { result } = await client(2).transact(async (tx) => [await tx.get(x), await tx.get(y)]);
    expect(result).toHaveLength(2);
    expect(result).toContain(1);
  });

  it('loses no update of many writers, on all nodes', async () => {
    const [x, y] = await keys(0, 0);
    const raise = (who: number): Promise<unknown> =>
      client(who).transact(async (tx) => {
        tx.put(x, Number(await tx.get(x)) + 1);
        tx.put(y, Number(await tx.get(y)) - 1);
      });
    await Promise.all(Array.from({ length: 30 }, (_, who) => raise(who)));
    const { result } = await client(1).transact(async (tx) => [await tx.get(x), await tx.get(y)]);
    expect(result).toEqual([30, -30]);
  });
});

it('gives up with CONFLICT when the retries are used up, and nothing took effect', async () => {
  const [x] = await keys(1, 1);
  const failed = client(0).transact(
    async (tx) => {
      tx.put(x, Number(await tx.get(x)) + 100);
      await client(1).transact(async (other) => {
        other.put(x, Number(await other.get(x)) + 1);
      });
    },
    { retries: 1 },
  );
  await expect(failed).rejects.toMatchObject({ code: 'CONFLICT' });
  expect((await client(0).transact((tx) => tx.get(x))).result).toBe(3);
});

describe('the state of the log', () => {
  const key = fc.constantFrom('a', 'b', 'c/1', 'c/2');
  const pair = <T>(value: fc.Arbitrary<T>): fc.Arbitrary<readonly (readonly [string, T])[]> =>
    fc.array(fc.tuple(key, value), { maxLength: 3 });
  const intention: fc.Arbitrary<Intention> = fc.record({
    reads: pair(fc.nat(20)),
    scans: pair(fc.nat(20)),
    writes: pair(fc.option(fc.string(), { nil: undefined })),
  });

  it('survives its formats, and goes on the same way afterwards', async () => {
    await fc.assert(
      fc.property(fc.array(intention), fc.array(intention), (before, after) => {
        const one = new LogState();
        for (const [index, each] of before.entries())
          one.apply(index + 1, decodeIntention(encodeIntention(each)));
        const other = decodeState(encodeState(one));
        for (const [index, each] of after.entries()) {
          const at = before.length + index + 1;
          expect(other.apply(at, each)).toBe(one.apply(at, each));
        }
        expect(encodeState(other)).toEqual(encodeState(one));
      }),
    );
  });

  it('refuses hostile bytes with an error of its own', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80 }), (bytes) => {
        for (const decode of [decodeIntention, decodeState]) {
          try {
            decode(bytes);
          } catch (error) {
            expect(error).toMatchObject({ code: 'MALFORMED_BYTES' });
          }
        }
      }),
    );
  });

  it('tells a follower that was away for too long to begin anew', () => {
    const state = new LogState();
    for (let index = 1; index <= 20_100; index += 2) {
      state.apply(index, { reads: [], scans: [], writes: [[`k${String(index)}`, '1']] });
      state.apply(index + 1, { reads: [], scans: [], writes: [[`k${String(index)}`, undefined]] });
    }
    state.apply(30_000, { reads: [], scans: [], writes: [['left', '1']] });
    expect(state.changesSince(5, '')).toEqual({
      at: 30_000,
      reset: true,
      changes: [['left', { value: '1', version: 30_000 }]],
    });
    expect(state.changesSince(29_000, '').reset).toBe(false);
  });
});
