// @tier slow
import { createCoordinator } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe } from 'vitest';
import { testKeyLines } from './key-lines-kit.js';
import { type OpenStore, stores } from './open-stores.js';

describe.each(Object.entries(stores))('the tasks of a full key in %s', (_, open) => {
  let store: OpenStore;
  beforeAll(async () => {
    store = await open();
  });
  afterAll(() => store.close());
  testKeyLines((options) => createCoordinator({ db: store.db, ...options }));
});
