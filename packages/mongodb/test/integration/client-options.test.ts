// @tier slow
import { test } from 'vitest';
import { CLIENT_OPTIONS, tour } from '../client-options.js';

test.for(CLIENT_OPTIONS.map((group) => group.reduce((all, one) => ({ ...all, ...one }))))(
  'every part works on a client with all options of group %#',
  { timeout: 180_000 },
  (options) => tour(options),
);
