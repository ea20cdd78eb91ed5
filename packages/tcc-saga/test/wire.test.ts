import { expect, it } from 'vitest';
import { resultOf } from '../src/participant/wire.js';

it('takes a plain OK as done, and a page as an unknown outcome', () => {
  expect(resultOf('stock', 'confirm', 200, 'OK')).toBeUndefined();
  expect(() => resultOf('stock', 'confirm', 200, '<h1>Sign in</h1>')).toThrow('JSON');
});
