import { memoryBroker } from '@quorate/outbox-and-event-sync';
import { conformance } from '@quorate/outbox-and-event-sync/conformance';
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
