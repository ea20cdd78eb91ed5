// The lease of a running task that a note extends, because a request had locked the task's row.
import assert from 'node:assert/strict';
import type { Site } from '../site.js';
import { SERVERS, type Store, until } from '../store.js';

async function open(site: Site, dialect: (typeof SERVERS)[number], run: (input: string) => unknown) {
  const { createCoordinator, defineTask, taskClient, tccSagaSchema } = await import('@quorate/tcc-saga');
  const db = await site.database(dialect, tccSagaSchema);
  const task = defineTask('export', run);
  const coordinator = createCoordinator({ db, definitions: [task] });
  site.atEnd(() => coordinator.close({ drainMs: 0 }));
  return { db, coordinator, tasks: taskClient(coordinator, task) };
}

// The key of a note is a digest of the task's creation time, so these stores cannot have `serverTimes`.
export const leaseNoteStores: Store[] = SERVERS.map((dialect) => ({
  name: `lease-notes-${dialect}`,
  since: 8,
  goldenOnly: true,
  async write(site) {
    const [running, saved] = [Promise.withResolvers<undefined>(), Promise.withResolvers<undefined>()];
    const { db, coordinator, tasks } = await open(site, dialect, () => {
      running.resolve();
      return saved.promise;
    });
    site.atEnd(saved.resolve);
    await tasks.begin({ id: 'report', input: 'March' });
    await coordinator.start();
    await running.promise;
    await db.transaction(async (tx) => {
      await tx.query('select id from saga_instance for update');
      await until('a note', async () => {
        const { rows } = await db.query("select 1 from saga_instance_worker where owner like 'note lease %'");
        return rows.length > 0;
      });
    });
  },
  async read(site) {
    const ran: string[] = [];
    const { db, coordinator } = await open(site, dialect, (input) => ran.push(input));
    const expired = dialect === 'postgres' ? 'next_run_at = created_at' : 'next_run_ms = created_ms';
    const drainWithNotesUntil = async (timeMs: number): Promise<void> => {
      await db.query(`update saga_instance set ${expired}`);
      await db.query(`update saga_instance_worker set expires_at = ${timeMs} where owner like 'note %'`);
      await coordinator.drain();
    };
    await drainWithNotesUntil(Date.UTC(3000));
    assert.deepEqual(ran, []);
    await until('the takeover', () => drainWithNotesUntil(0).then(() => ran.length > 0));
    assert.deepEqual(ran, ['March']);
  },
}));
