import { inspect } from 'node:util';
import { describe, expect, it } from 'vitest';
import { DeadlineError, InvalidOptionError, QuorateError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';

describe('QuorateError', () => {
  it('carries a code, begins its message with it, and keeps the cause', () => {
    const cause = new Error('disk');
    const error = new QuorateError('LOG_FULL', 'no room', { cause });
    expect(error.code).toBe('LOG_FULL');
    expect(error.message).toBe('LOG_FULL: no room');
    expect(error.cause).toBe(cause);
    expect(error.name).toBe('QuorateError');
  });

  it('keeps the parts of an invalid option, also where they look like the message', () => {
    expect(new InvalidOptionError('a must be b', 3, 'one, got from two')).toMatchObject({
      option: 'a must be b',
      value: 3,
      expected: 'one, got from two',
    });
  });

  it.each([
    ['a pool', { options: { connectionString: 'postgres://me:hunter2@db/shop' } }],
    ['a client that is a function', Object.assign(() => undefined, { pass: 'hunter2' })],
    ['an address', 'postgres://me:hunter2@db/shop'],
    ['an address without a user', 'redis://:p@ss/hunter2@cache'],
    ['a list of addresses', 'amqp://a:hunter2@one, amqp://a:hunter2@two'],
  ])('keeps the password of %s out of logs, and the value for the program', (_, value) => {
    const error = new InvalidOptionError('tx', value, 'a transaction');
    expect(inspect(error, { depth: null }) + JSON.stringify(error)).not.toContain('hunter2');
    expect(error.value).toBe(value);
  });

  it.each([3, NaN, 'postgres://me@db:5432/shop'])('shows the invalid value %s in logs', (value) => {
    const error = new InvalidOptionError('tx', value, 'a transaction');
    expect(Object.entries(error)).toContainEqual(['value', value]);
    expect(error.message).toContain(String(value));
  });

  it('has a cause only if one was given, even if that is undefined', () => {
    expect('cause' in new QuorateError('A', 'b')).toBe(false);
    expect('cause' in new QuorateError('A', 'b', { cause: undefined })).toBe(true);
  });

  it('is recognised by class along the hierarchy, and not beside it', () => {
    const error = new DeadlineError(5);
    expect(error).toBeInstanceOf(DeadlineError);
    expect(error).toBeInstanceOf(QuorateError);
    expect(error).toBeInstanceOf(Error);
    expect(error).not.toBeInstanceOf(InvalidOptionError);
    expect(new QuorateError('A', 'b')).not.toBeInstanceOf(DeadlineError);
  });

  it('is recognised across two copies of a package', () => {
    class Copy extends Error {
      static readonly brand: string = '@quorate/runtime#QuorateError';
    }
    class DeadlineCopy extends Copy {
      static override readonly brand: string = '@quorate/runtime#DeadlineError';
    }
    expect(new DeadlineCopy()).toBeInstanceOf(DeadlineError);
    expect(new DeadlineCopy()).toBeInstanceOf(QuorateError);
    expect(new Copy()).not.toBeInstanceOf(DeadlineError);
  });

  it('does not take every error for an instance of a subclass without a brand', () => {
    class Own extends QuorateError {}
    expect(new Own('A', 'b')).toBeInstanceOf(Own);
    expect(new Own('A', 'b')).toBeInstanceOf(QuorateError);
    expect(new QuorateError('A', 'b')).not.toBeInstanceOf(Own);
  });

  it.each([null, undefined, 1, 'x', {}, Object.create(null)])('is not %s', (value) => {
    expect(value instanceof QuorateError).toBe(false);
  });
});

describe('describeValue', () => {
  it.each([
    ['a "b"\n', '"a \\"b\\"\\n"'],
    ['x'.repeat(100), `"${'x'.repeat(80)}…" (100 characters)`],
    [Number.NaN, 'NaN'],
    [7n, '7n'],
    [null, 'null'],
    [undefined, 'undefined'],
    [[1, 2], 'an array of 2'],
    [{ secret: 1 }, 'an object'],
    [new Uint8Array(3), 'Uint8Array of 3 bytes'],
    [() => 1, 'a function'],
    [new Date(0), 'the Date 1970-01-01T00:00:00.000Z'],
    [new Date(NaN), 'an invalid Date'],
  ])('shows a value shortly: %#', (value, shown) => {
    expect(describeValue(value)).toBe(shown);
  });
});
