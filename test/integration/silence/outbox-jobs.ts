import { createScheduler, outboxSchema } from '@quorate/outbox-and-event-sync';
import { migrate } from '@quorate/sql';
import { firstStart } from '../../silence/first-start.js';
import type { Row } from '../../silence/row.js';

export const rows: Row[] = (['postgres', 'mysql'] as const).map((server) => ({
  parts: ['Scheduler'],
  backend: server,
  server,
  async start(site) {
    const { db, directDb, leaseMs, timeoutMs, tell } = site;
    await migrate(directDb(), outboxSchema);
    let runs = 0;
    const scheduler = await firstStart(site, async () => {
      const jobs = { count: { everyMs: 1_000, run: () => runs++ } };
      const made = createScheduler({ db: db(), jobs, leaseMs, timeoutMs, pollMs: 200, onError: tell });
      await made.start();
      return made;
    });
    return {
      health: () => scheduler.health(),
      close: (options) => scheduler.close(options),
      work() {
        const before = runs;
        return Promise.resolve(() => runs > before);
      },
    };
  },
}));
