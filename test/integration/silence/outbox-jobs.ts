import { createOutbox, createScheduler, createSchedules, outboxSchema } from '@quorate/outbox-and-event-sync';
import { migrate } from '@quorate/sql';
import { firstStart } from '../../silence/first-start.js';
import type { Row } from '../../silence/row.js';

const jobRows: Row[] = (['postgres', 'mysql'] as const).map((server) => ({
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

const scheduleRows: Row[] = (['postgres', 'mysql'] as const).map((server) => ({
  parts: ['Schedules'],
  backend: server,
  server,
  async start({ db, directDb, timeoutMs, tell }) {
    const direct = directDb();
    await migrate(direct, outboxSchema);
    await createSchedules({ db: direct }).set('count', { everyMs: 1_000, event: { topic: 't', payload: 1 } });
    let ticks = 0;
    const outbox = createOutbox({ onPublish: () => ticks++ });
    const schedules = createSchedules({ db: db(), outbox, timeoutMs, pollMs: 200, onError: tell });
    schedules.start();
    return {
      health: () => schedules.health(),
      close: (options) => schedules.close(options),
      work() {
        const before = ticks;
        return Promise.resolve(() => ticks > before);
      },
    };
  },
}));

export const rows: Row[] = [...jobRows, ...scheduleRows];
