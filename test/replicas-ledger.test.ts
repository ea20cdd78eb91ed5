// The oracle of `npm run chaos -- --replicas` must object to each kind of wrong content, and to nothing else.
import { expect, test } from 'vitest';
import { Ledger, type Scan } from './chaos/replicas/ledger.js';

/** A ledger in which all nodes have had the value 1. */
function agreed(): Ledger {
  const ledger = new Ledger();
  ledger.agree([['k', 1, false]]);
  return ledger;
}

/** The states of the key that a scan at the time 100 may show. */
function allowed(ledger: Ledger, how: Partial<Scan> = {}, expires = false): (number | 'none')[] {
  const scan = { prefix: '', beganMs: 100, endedMs: 101, freshAsOfMs: 100, ...how };
  return (['none', 1, 2, 3, 4] as const).filter(
    (value) => ledger.judge({ ...scan, rows: value === 'none' ? [] : [['k', value, expires]] }).length === 0,
  );
}

test('a deleted key may not return, also after the next audit', () => {
  const ledger = agreed();
  ledger.begin({ key: 'k' }, 'a', 10).acknowledge(20);
  expect(allowed(ledger)).toEqual(['none']);
  ledger.agree([]);
  expect(allowed(ledger)).toEqual(['none']);
});

test('either of two overlapping writes may win, until a later one replaces both', () => {
  const ledger = agreed();
  ledger.begin({ key: 'k', value: 2 }, 'a', 10).acknowledge(20);
  ledger.begin({ key: 'k', value: 3 }, 'b', 20).acknowledge(30);
  expect(allowed(ledger)).toEqual([2, 3]);
  ledger.begin({ key: 'k', value: 4 }, 'b', 31).acknowledge(40);
  expect(allowed(ledger)).toEqual([4]);
  expect(allowed(ledger, { onlyOf: 'a' })).toEqual([2, 3, 4]);
  expect(allowed(ledger, { freshAsOfMs: 15 })).toEqual([1, 2, 3, 4]);
});

test('a write of unknown outcome may take effect, and a refused one may not', () => {
  const ledger = agreed();
  ledger.begin({ key: 'k', value: 2 }, 'a', 10);
  ledger.begin({ key: 'k', value: 3 }, 'a', 10).refuse();
  expect(allowed(ledger)).toEqual([1, 2]);
});

test('a value keeps its expiry, and expires neither early nor late', () => {
  const ledger = agreed();
  ledger.begin({ key: 'k', value: 2, ttlMs: 100 }, 'a', 10).acknowledge(20);
  expect(allowed(ledger, {}, true)).toEqual([2]);
  expect(allowed(ledger, {}, false)).toEqual([]);
  expect(allowed(ledger, { beganMs: 121, endedMs: 122 }, true)).toEqual(['none']);
});

test('a lost disk excuses only the writes of its own node', () => {
  const ledger = agreed();
  ledger.begin({ key: 'k', value: 2 }, 'a', 10).acknowledge(20);
  ledger.begin({ key: 'k', value: 3 }, 'b', 30).acknowledge(40);
  ledger.mayLoseCallsOf('b');
  expect(allowed(ledger)).toEqual([2, 3]);
});

test('a restored group has the writes before its backup, and none after it', () => {
  const ledger = agreed();
  for (const value of [2, 3, 4])
    ledger.begin({ key: 'k', value }, 'a', 10 * value).acknowledge(10 * value + 5);
  ledger.restore({ beganMs: 28, endedMs: 38 });
  expect(allowed(ledger)).toEqual([2, 3]);
});
