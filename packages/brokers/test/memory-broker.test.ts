import { memoryBroker } from '@quorate/brokers';
import { conformance } from '@quorate/brokers/conformance';
import { describe, it } from 'vitest';

conformance({
  name: 'the broker in memory conforms',
  runner: { describe, it },
  restarts: false,
  setup() {
    const broker = memoryBroker();
    return { open: () => broker };
  },
});

conformance({
  name: 'a broker in a namespace conforms',
  runner: { describe, it },
  restarts: false,
  setup() {
    const broker = memoryBroker({ namespace: 'staging' });
    return { open: () => broker };
  },
});
