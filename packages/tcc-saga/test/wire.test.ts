import { expect, it } from 'vitest';
import { resultOf } from '../src/participant/wire.js';

it('takes a plain OK as done, and a page as an unknown outcome', () => {
  expect(
    resultOf('stock', { gid: 'g', branch: 'b', op: 'confirm' }, { status: 200, text: 'OK' }),
  ).toBeUndefined();
  expect(() =>
    resultOf('stock', { gid: 'g', branch: 'b', op: 'confirm' }, { status: 200, text: '<h1>Sign in</h1>' }),
  ).toThrow('JSON');
});
