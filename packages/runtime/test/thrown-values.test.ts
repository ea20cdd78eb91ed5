import { inspect } from 'node:util';
import * as fc from 'fast-check';
import { describe, expect, it, onTestFinished } from 'vitest';
import { addRedaction, asError, describeError, errorCode, QuorateError } from '@quorate/runtime';
import { describeValue, isOutage, redacted, stackTraceOf } from '@quorate/runtime/internal';

const circular = new Error('first');
circular.cause = new Error('second', { cause: circular });

const selfSuppressing = new SuppressedError(undefined, undefined);
selfSuppressing.error = selfSuppressing.suppressed = selfSuppressing;

function throws(): never {
  throw new Error('a trap');
}

/** Every operation on it throws. */
const hostile = new Proxy({}, Object.fromEntries(Reflect.ownKeys(Reflect).map((trap) => [trap, throws])));
const { proxy: revoked, revoke } = Proxy.revocable(new Error('gone'), {});
revoke();

const odd: readonly unknown[] = [
  undefined,
  null,
  '',
  Symbol('odd'),
  10n,
  throws,
  hostile,
  revoked,
  circular,
  selfSuppressing,
  new SuppressedError(hostile, revoked),
  Object.create(null),
  Object.create(hostile),
  Object.assign(new Error(), { message: undefined }),
  Object.assign(new Error(), { name: undefined, message: Symbol('odd') }),
  Object.freeze(new Error('frozen')),
  Object.defineProperty(new Error(), 'message', { get: throws }),
  Object.defineProperty(new Error('with a code'), 'code', { get: throws }),
  Object.defineProperty({}, 'cause', { get: throws }),
  { toString: throws, [Symbol.toPrimitive]: throws, [Symbol.for('nodejs.util.inspect.custom')]: throws },
  { message: 'a\0b' },
  new AggregateError([hostile, circular]),
  'x'.repeat(5_000),
  '😀'.repeat(800),
];

describe('whatever is thrown', () => {
  it('is described in bounded text that every store can hold', async () => {
    // Wrapped in functions, because fast-check itself cannot hold the worst of them.
    const leaf = fc.oneof(
      fc.nat(odd.length - 1).map((index) => () => odd[index]),
      fc.anything({ withNullPrototype: true }).map((value) => () => value),
    );
    const { thrown } = fc.letrec<{ thrown: () => unknown }>((tie) => ({
      thrown: fc.oneof(
        { maxDepth: 4 },
        leaf,
        fc.tuple(leaf, leaf, leaf, tie('thrown')).map(
          ([message, name, code, cause]) =>
            () =>
              Object.assign(new Error(), { message: message(), name: name(), code: code(), cause: cause() }),
        ),
        fc.array(tie('thrown')).map((errors) => () => new AggregateError(errors.map((make) => make()))),
        tie('thrown').map((make) => () => {
          const target = make();
          return typeof target === 'object' && target !== null ? new Proxy(target, {}) : target;
        }),
      ),
    }));
    await fc.assert(
      fc.property(thrown, fc.integer({ min: 1, max: 2_000 }), (make, maxCharacters) => {
        const value = make();
        const text = describeError(value, maxCharacters);
        expect(text.length).toBeGreaterThan(0);
        expect(text.length).toBeLessThanOrEqual(maxCharacters);
        expect(text).not.toMatch(/\0|\p{Cs}/u);
        expect(Object.prototype.toString.call(asError(value))).toBe('[object Error]');
        expect(['string', 'undefined']).toContain(typeof errorCode(value));
        expect(describeValue(value)).not.toBe('');
        expect(value instanceof QuorateError).toBe(false);
      }),
      { numRuns: 2_000, examples: odd.map((value) => [() => value, 1_000]) },
    );
  });

  it.each([
    [new Error('declined'), 'declined'],
    [new TypeError('x is not a function'), 'TypeError: x is not a function'],
    [new QuorateError('NO_ROOM', 'full'), 'NO_ROOM: full'],
    ['declined', 'declined'],
    [undefined, 'undefined'],
    [{ status: 500 }, '{ status: 500 }'],
    [
      new TypeError('fetch failed', { cause: new Error('refused') }),
      'TypeError: fetch failed (cause: refused)',
    ],
    [new Error('fetch failed: refused', { cause: new Error('refused') }), 'fetch failed: refused'],
    [
      Object.assign(new AggregateError([new Error('::1'), new Error('127.0.0.1')]), { code: 'X' }),
      '::1; 127.0.0.1',
    ],
    [Object.assign(new Error(), { code: 'ECONNRESET' }), 'ECONNRESET'],
    [new TypeError(), 'TypeError'],
  ])('is described as its reader needs it: %#', (thrown, text) => {
    expect(describeError(thrown)).toBe(text);
  });

  it('becomes an error, and an error stays the same', () => {
    const error = new Error('x');
    expect(asError(error)).toBe(error);
    expect(asError('x')).toMatchObject({ message: 'x', cause: 'x' });
  });

  it('has a code only where that is text', () => {
    expect(errorCode(new QuorateError('NO_ROOM', 'full'))).toBe('NO_ROOM');
    expect(errorCode({ code: 11 })).toBeUndefined();
    expect(errorCode(undefined)).toBeUndefined();
  });
});

describe.each([
  [
    'of the language',
    (error: unknown, suppressed: unknown) => new SuppressedError(error, suppressed, 'both'),
  ],
  [
    'of a compiler',
    (error: unknown, suppressed: unknown) =>
      Object.assign(new Error('both'), { name: 'SuppressedError', error, suppressed }),
  ],
])('a SuppressedError %s', (_, suppress) => {
  const own = Object.assign(new Error('ann is refused'), { code: 'ECONNREFUSED' });
  const thrown = suppress(new Error('no socket'), own);

  it('is described by both errors, and classified by that of the block', () => {
    expect(describeError(thrown)).toBe('ann is refused (its clean-up failed too: no socket)');
    expect([errorCode(thrown), isOutage(thrown)]).toEqual(['ECONNREFUSED', true]);
    expect(isOutage(new Error('wrapped', { cause: thrown }))).toBe(true);
    expect(isOutage(suppress(own, new Error('a bug')))).toBe(false);
    expect(stackTraceOf(thrown)).toBe(stackTraceOf(own));
  });

  it('keeps the error of the block behind any number of clean-ups', () => {
    let nested: unknown = own;
    for (let count = 0; count < 100; count++) nested = suppress(new Error('no socket'), nested);
    expect(describeError(nested)).toBe(describeError(thrown));
  });

  it('keeps both errors through redaction, and shows no password of either', () => {
    onTestFinished(addRedaction((text) => text.replaceAll('ann', '…')));
    expect(describeError(redacted(thrown))).toBe('… is refused (its clean-up failed too: no socket)');
    const login = () => Object.assign(new Error('no'), { command: { name: 'auth', args: ['secret'] } });
    const { cause } = new QuorateError('FAILED', 'no', { cause: suppress(login(), login()) });
    expect(inspect(cause, { showHidden: true, depth: 5 })).not.toContain('secret');
  });
});
