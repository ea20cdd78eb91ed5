// @tier slow
import { afterAll, beforeAll, describe } from 'vitest';
import { type OpenStore, stores } from './open-stores.js';
import { testReusedIds } from './reused-id-kit.js';

describe.each(Object.entries(stores))('a late statement in %s', (_, open) => {
  let store: OpenStore;
  beforeAll(async () => {
    store = await open();
  });
  afterAll(() => store.close());
  testReusedIds(() => store.db);
});
