// Begins a trip that is approved and one that is not, kills the worker in the middle of steps, and audits the tables.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { barrierSchema, createCoordinator, tccSagaSchema } from '@quorate/tcc-saga';
import { compiled, startPostgres } from '@quorate/testing';
import { Pool } from 'pg';
import { TABLES, tripSaga } from '../src/trip.ts';

const program = await compiled(join(import.meta.dirname, 'worker.ts'));
const server = await startPostgres();
const pool = new Pool({ connectionString: server.url });
// The pool does not wait for its sockets to close, and the server may be quicker.
pool.on('error', () => undefined);
const db = pgDatabase(pool);
for (const schema of [tccSagaSchema, barrierSchema]) await migrate(db, schema);
for (const table of TABLES) await pool.query(table);

// This coordinator is never started: it only begins, signals and waits.
const trip = tripSaga(db, () => Promise.resolve());
const client = createCoordinator({ db, definitions: [trip], pollMs: 100, onError: () => undefined });

/** The worker dies the first time that it says one of these, before the step is recorded. */
const fatal = new Set(['booked Bergen', 'pays 300', 'cancelled Rome']);
let onReminder: (() => Promise<void>) | undefined;
let worker = startWorker();

function startWorker(): ChildProcess {
  const child = fork(program, [server.url], { execArgv: [] });
  child.on('message', (line: string) => {
    console.log(`  ${line}`);
    if (fatal.delete(line)) {
      console.log('  kill -9; another process takes over');
      child.kill('SIGKILL');
      worker = startWorker();
      return;
    }
    const answer = line.startsWith('reminded') ? onReminder?.() : undefined;
    if (answer !== undefined) onReminder = undefined;
    // A worker that stalled repeats its step, so a line can come from one that was just killed.
    void Promise.resolve(answer).then(() => child.send('go on', () => undefined));
  });
  return child;
}

for (const [id, hotels, approved] of [
  ['norway', ['Oslo', 'Bergen', 'Tromsø'], true],
  ['italy', ['Milan', 'Rome'], false],
] as const) {
  console.log(`${id}:`);
  onReminder = () => client.signal(id, 'approval', approved);
  await client.begin(trip, { id, input: { hotels } });
  const { status, result, errors } = await client.wait<typeof trip>(id);
  console.log(`  ${status}: ${result ?? errors[''] ?? ''}`);
}

const { rows } = await pool.query<{ line: string }>(
  `select trip || ' ' || hotel as line from booking union all select trip || ' ' || amount from payment order by 1`,
);
const found = rows.map(({ line }) => line).join(', ');
const isRight = found === 'norway 300, norway Bergen, norway Oslo, norway Tromsø';
console.log(`audit ${isRight ? 'passed' : 'FAILED'}: ${found}`);
process.exitCode = isRight ? 0 : 1;

worker.kill('SIGKILL');
await once(worker, 'exit');
await client.close();
await pool.end();
await server.stop();
