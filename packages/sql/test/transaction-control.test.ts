import { expect, it } from 'vitest';
import { transactionControl } from '../src/core/transaction-control.js';

it.each([
  ['postgres', '/* a /* nested */ comment */ Commit', ['commit']],
  ['postgres', 'update t set a = 1; END; begin', ['commit', 'begin']],
  ['postgres', 'abort', ['rollback']],
  ['postgres', 'ROLLBACK TRANSACTION TO SAVEPOINT a; release a', ['rollback-to', 'release']],
  ['postgres', `prepare transaction 'x'`, ['two-phase']],
  ['postgres', 'SET TRANSACTION READ ONLY', ['settings']],
  ['postgres', 'prepare transaction as select 1', []],
  ['postgres', `select '; commit', "; commit", $a$; commit$a$ -- ; commit`, []],
  ['postgres', 'do $$ begin perform 1; end $$', []],
  ['postgres', 'create function f() returns int begin atomic select 1; end', []],
  ['postgres', `select 1; commit; select 'no end`, ['commit']],
  ['mysql', '# why\nstart transaction', ['begin']],
  ['mysql', `XA END 'a'; xa recover`, ['two-phase']],
  ['mysql', 'begin not atomic select 1; end', []],
  ['mysql', String.raw`select 'a\'; commit'`, []],
] as const)('finds in %s %j the statements %j', (dialect, text, kinds) => {
  expect(transactionControl(dialect, text).map(({ kind }) => kind)).toEqual(kinds);
});

it('compares names of savepoints as the server does', () => {
  const names = (dialect: 'postgres' | 'mysql', text: string) =>
    transactionControl(dialect, text).map(({ name }) => name);
  expect(names('postgres', 'savepoint Ab; savepoint "Ab";')).toEqual(['ab', 'Ab']);
  expect(names('mysql', 'savepoint Ab; savepoint `Ab`')).toEqual(['ab', 'ab']);
});
