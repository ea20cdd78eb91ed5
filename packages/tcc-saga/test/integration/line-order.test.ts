// @tier slow
import { createCoordinator } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe } from 'vitest';
import { testLineOrder } from './line-order-kit.js';
import { type OpenStore, stores } from './open-stores.js';

describe.each(Object.entries(stores))('the line of a full key in %s', (_, open) => {
  let store: OpenStore;
  beforeAll(async () => {
    store = await open();
  });
  afterAll(() => store.close());
  testLineOrder((options) => createCoordinator({ db: store.db, ...options }));
});
