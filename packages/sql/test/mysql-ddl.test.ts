import { expect, test } from 'vitest';
import { ddlResult, hasResult } from '../src/core/mysql-ddl.js';

function read(statement: string) {
  const result = ddlResult(statement);
  const list = (names: ReadonlyMap<string, boolean>) =>
    [...names].map(([name, isThere]) => `${isThere ? '+' : '-'}${name}`).join(' ');
  return result && [result.table, list(result.columns), list(result.indexes)];
}

test.each([
  [
    "-- a, b\ncreate table T (a decimal(9, 2), `key` text default 'x, y)', primary key (a), key k (a)) comment = 'c, d'",
    ['T', '+a +key', ''],
  ],
  ['ALTER TABLE `t` ADD COLUMN A int, add b int, DROP c, modify d int', ['t', '+a +b -c', '']],
  ['alter table t add unique key u (a, b), drop index i, add primary key (a)', ['t', '', '+u -i']],
  ['alter table t add key k (b), drop key k', ['t', '', '+k']],
  ['create index /*M! if not exists */ i on t (a)', ['t', '', '+i']],
  ['drop index i on t', ['t', '', '-i']],
  ['drop table t', ['t', '', '']],
])('reads the result of %s', (statement, result) => {
  expect(read(statement)).toEqual(result);
});

test.each([
  'alter table t rename column a to b',
  'alter table t add index (a)',
  'alter table t add column (a int, b int)',
  'alter table t add constraint c foreign key (a) references u (a)',
  'alter table other.t add a int',
  'create table t like u',
  'create table t (like u)',
  'create table if not exists t (a int)',
  'drop table t, u',
  'drop table if exists t',
  "insert into t values ('drop table t')",
])('does not guess the result of %s', (statement) => {
  expect(read(statement)).toBeUndefined();
});

test.each([
  ['create table t (a int)', ['a'], [], true],
  ['create table t (a int)', ['a', 'b'], [], false],
  ['alter table t add a int, add b int', ['id', 'a', 'b'], [], true],
  ['alter table t add a int, add b int', ['id', 'a'], [], false],
  ['alter table t add a int, drop key k', ['a'], ['k'], false],
  ['alter table t add a int, drop key k', ['id'], [], false],
  ['drop table t', [], [], true],
  ['drop table t', ['a'], [], false],
])('%s, with the columns %j and the indexes %j, has run: %s', (statement, columns, indexes, hasRun) => {
  const result = ddlResult(statement);
  expect(result && hasResult(result, columns, indexes)).toBe(hasRun);
});
