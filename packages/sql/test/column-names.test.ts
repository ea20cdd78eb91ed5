import { withOwnNames } from '@quorate/sql/internal';
import { expect, it } from 'vitest';

it('passes on the answer of a MySQL procedure, but refuses rows that are arrays', () => {
  const ofProcedure = [[{ id: 1 }], { affectedRows: 0 }];
  expect(withOwnNames(ofProcedure)).toBe(ofProcedure);
  expect(() => withOwnNames([[1], [2]])).toThrow(/UNEXPECTED_ROW/);
});
