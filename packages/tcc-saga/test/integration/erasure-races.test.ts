// @tier slow
import { afterAll, beforeAll, describe } from 'vitest';
import { type OpenStore, stores } from './open-stores.js';
import { testErasureRaces } from './erasure-kit.js';

describe.each(Object.entries(stores))('an erasure in %s', (_, open) => {
  let store: OpenStore;
  beforeAll(async () => {
    store = await open();
  });
  afterAll(() => store.close());
  testErasureRaces(() => store.db);
});
