import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox-and-event-sync';
import { migrate } from '@quorate/sql';
import { firstStart } from '../../silence/first-start.js';
import type { Row } from '../../silence/row.js';

export const rows: Row[] = (['postgres', 'mysql'] as const).map((server) => ({
  parts: ['Relay', 'TableRelay'],
  backend: server,
  server,
  // On MySQL a heartbeat is a transaction, which has locked all partitions by this statement.
  takeover: server === 'mysql' ? { after: /update outbox_partition set lease_until/ } : {},
  async start(site) {
    const { db, directDb, copy, leaseMs, timeoutMs, tell } = site;
    await migrate(directDb(), outboxSchema);
    const seen = new Set<unknown>();
    const relay = await firstStart(site, async () => {
      const made = createRelay({
        db: db(),
        leaseMs,
        timeoutMs,
        onError: tell,
        publish: { job: ({ payload }) => void seen.add(payload) },
      });
      await made.start();
      return made;
    });
    let count = 0;
    return {
      health: () => relay.health(),
      close: (options) => relay.close(options),
      async work() {
        const payload = `${copy}-${++count}`;
        await directDb().transaction((tx) => createOutbox().publish(tx, { topic: 'job', payload }));
        return () => seen.has(payload);
      },
    };
  },
}));
