// @tier slow
import { afterAll, beforeAll, describe } from 'vitest';
import { type OpenStore, stores } from './open-stores.js';
import { testResending } from './resend-kit.js';

describe.each(['memory', 'postgres', 'mysql', 'sqlite'] as const)('on %s', (kind) => {
  let store: OpenStore | undefined;
  beforeAll(async () => {
    store = await stores[kind]?.();
  });
  afterAll(() => store?.close());

  testResending(() => store?.db);
});
