import { memoryStore } from '@quorate/replication-adapters';
import { storeConformance } from '@quorate/replication-adapters/conformance';
import { describe, it } from 'vitest';
import { ChangingDisk, copyOf } from './changing-disk.js';

storeConformance({
  name: 'a store in memory',
  runner: { describe, it },
  setup: () => Promise.resolve(new ChangingDisk()),
  history: {
    empty: (store) => Promise.resolve(void Object.assign(store, { content: memoryStore() })),
    async snapshot(store) {
      const content = await copyOf(store);
      return (into) => Promise.resolve(void Object.assign(into, { content }));
    },
  },
});
