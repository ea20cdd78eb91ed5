import { expect, it } from 'vitest';
import { judge, type State } from './fuzz/mysql-oracle.js';
import { SOURCE, type Table } from './fuzz/mysql-schema.js';
import { INTEGER } from './fuzz/mysql-types.js';

const tableOf = (name: string): Table => ({
  name,
  database: SOURCE,
  isFollowed: true,
  key: [],
  unique: undefined,
  columns: [{ name: 'v', type: INTEGER }],
  references: [],
});
const [a, b] = [tableOf('a'), tableOf('b')];

/** Each commit sets `v` to the time at which it was sent, and is answered 5 later. */
const statesOf = (table: Table, ...times: number[]): State[] =>
  times.map((sentAt) => ({
    sentAt,
    answeredAt: sentAt + 5,
    rows: new Map([[table, [{ v: String(sentAt) }]]]),
    extended: new Set(),
  }));
const histories = new Map([
  ['a', statesOf(a, 0, 10, 30)],
  ['b', statesOf(b, 0, 20, 32)],
]);
const seen = (inA: number, inB: number, endedAt = 99) => ({
  endedAt,
  rows: new Map([
    [a, [{ v: String(inA) }]],
    [b, [{ v: String(inB) }]],
  ]),
});

it('the oracle accepts skipped states, and either order of commits that overlap', () => {
  expect(judge(histories, [seen(0, 0), seen(30, 20), seen(30, 32)])).toBeUndefined();
  expect(judge(histories, [seen(10, 32), seen(30, 32)])).toBeUndefined();
});

it.each([
  ['never had', [seen(11, 0)]],
  ['went back', [seen(10, 0), seen(0, 0)]],
  ['before its commit', [seen(10, 0, 9)]],
  ["another group's state", [seen(0, 20)]],
])('the oracle refuses a sighting with "%s"', (fault, sightings) => {
  expect(judge(histories, sightings)).toContain(fault);
});
