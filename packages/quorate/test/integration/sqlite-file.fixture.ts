// One process of a service on a SQLite file, with default settings. Nothing but Quorate keeps it alive.
import { appendFileSync, mkdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import Database from 'better-sqlite3';
import { defineTask, quorate } from 'quorate';
import { sleep, systemRuntime } from 'quorate/runtime';

const [folder = '', driver, role, count] = process.argv.slice(2);
const file = join(folder, 'shop.db');
const db = driver === 'node:sqlite' ? new DatabaseSync(file) : new Database(file);
const note = (...words: unknown[]) => appendFileSync(join(folder, 'notes'), `${words.join(' ')}\n`);
const onError = (error: Error) => note('error', error.message);
// The test's own time limit is shorter. This ends a process whose test was killed.
systemRuntime.setTimer(300_000, () => process.exit(2));

/** The oracle: the file system refuses a second folder of one name. */
async function alone(name: string, ...words: unknown[]) {
  const mark = join(folder, name);
  try {
    mkdirSync(mark);
  } catch {
    note('error', 'two holders of', name);
    return;
  }
  note(name, ...words);
  await sleep(systemRuntime, 2);
  rmdirSync(mark);
}

if (role === 'hold') {
  const q = await quorate({ db, onError });
  note('held', (await q.locks.acquire('stock', { leaseMs: 2_000 })).fence);
  await sleep(systemRuntime, 300_000);
} else if (role === 'lock') {
  await using q = await quorate({ db, onError, start: false });
  for (let turn = 0; turn < Number(count); turn++)
    await q.locks.using('stock', (_, { fence }) => alone('stock', fence, process.pid));
} else {
  const pack = defineTask('pack', (id: string) => note('task', id));
  const q = await quorate({
    db,
    onError,
    tasks: [pack],
    events: { placed: ({ payload }) => note('event', payload) },
    jobs: { report: { everyMs: 1_000, run: (_, { fence }, tick) => alone('job', fence, tick.id) } },
  });
  process.once('SIGTERM', () => void q.close());
  for (let order = 0; order < Number(count); order++) {
    const id = `${String(process.pid)}-${String(order)}`;
    await q.db.transaction(async (tx) => {
      await q.task(pack).begin({ input: id, tx });
      await q.outbox.publish(tx, { topic: 'placed', payload: id });
    });
    await q.locks.using('report', (_, { fence }) => alone('job', fence, id));
    await q.db.transaction((tx) => tx.query('select count(*) from saga_instance'), { readOnly: true });
  }
  note('begun');
}
