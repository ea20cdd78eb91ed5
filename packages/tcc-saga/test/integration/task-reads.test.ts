// @tier slow
import { createCoordinator } from '@quorate/tcc-saga';
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest';
import { type OpenStore, stores } from './open-stores.js';
import { testTaskReads } from './task-reads-kit.js';

describe.each(Object.entries(stores))('on %s', (_, openStore) => {
  let store: OpenStore;
  beforeAll(async () => {
    store = await openStore();
  });
  afterAll(() => store.close());

  function open() {
    const coordinator = createCoordinator({
      db: store.db,
      leaseMs: 600_000,
      timeoutMs: 600_000,
      pollMs: 50,
      onError: () => undefined,
    });
    onTestFinished(() => coordinator.close());
    return coordinator;
  }

  testTaskReads(open);
});
