import { InvalidOptionError, optionNames } from '@quorate/runtime';
import { nearestName } from '@quorate/runtime/internal';
import { expect, it } from 'vitest';

it.each([
  ['concurency', 'concurrency'],
  ['RATE_LIMIT', 'rateLimit'],
  ['ttl', 'ttlMs'],
  ['prot', 'port'],
  ['retryLimit', undefined],
  ['host', undefined],
  ['', undefined],
])('the name nearest to "%s" is %s', (name, meant) => {
  expect(nearestName(name, ['concurrency', 'rateLimit', 'ttlMs', 'port'])).toBe(meant);
});

it.each([
  ['retryLimit', 3, '.'],
  ['pasword', 'sesame', '; did you mean password?'],
])('the error for the unknown option %s lists the options, without the value', (name, value, hint) => {
  const check = () => optionNames<object>('options', { [name]: value }, { rateLimit: true, password: true });
  expect(check).toThrow(InvalidOptionError);
  expect(check).toThrow(
    expect.objectContaining({
      option: `options.${name}`,
      message: `INVALID_OPTION: options.${name} must be left out: there is no such option${hint} The options are rateLimit, password.`,
    }),
  );
});
