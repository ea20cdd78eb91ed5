import { expect, it } from 'vitest';
import { namesStandby } from '../src/core/standby-names.js';

it.each([
  ['', '', false],
  ['*', '', true],
  ['"*"', 'relay', true],
  ['replica', '', false],
  ['shop_replica', 'shop', false],
  ['a, Relay', 'relay', true],
  ['FIRST 2 (a,relay)', 'RELAY', true],
  ['any 1 (a, *)', 'relay', true],
  ['ANY 1 (a, b)', 'any', false],
  ['2 (a, b)', '2', false],
  ['"shop, ""eu"" (1)"', 'shop, "eu" (1)', true],
  ['"shop relay"', 'relay', false],
])('the standbys %j include the name %j: %s', (setting, name, expected) => {
  expect(namesStandby(setting, name)).toBe(expected);
});
