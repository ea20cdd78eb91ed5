import { beforeAll, describe, expect, test } from 'vitest';

function ask(): never {
  throw new Error(process.env['MISSING_SERVER']);
}

test('asks for the server', ask);

describe('a suite that asks for it', () => {
  beforeAll(ask);
  test('would use it', () => expect.unreachable());
});

test('needs no server', () => {
  expect(process.env['BROKEN']).toBe('no');
});
