import { expect, it } from 'vitest';
import { fillSlots } from '../src/core/slots.js';

it('fills each slot with its piece as it is', () => {
  expect(fillSlots(`{a} '{1,2}' {b} {a}`, { a: '$1 $&', b: '{a}' })).toBe(`$1 $& '{1,2}' {a} $1 $&`);
});

it('refuses a slot without a piece, and a piece without a slot', () => {
  expect(() => fillSlots('select {a}', {})).toThrow('nothing fills the slot {a}');
  expect(() => fillSlots('select 1', { a: '' })).toThrow('there is no slot {a}');
});
