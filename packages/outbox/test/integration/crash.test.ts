// @tier slow
import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { createOutbox, createOutboxSlot, inboxSchema } from '@quorate/outbox';
import { expect, it, onTestFinished } from 'vitest';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { compiled, isolated } from '@quorate/testing';
import pg from 'pg';
import { gate, type OutboxDatabase, outboxDatabase } from './support.js';

const SCRIPT = fileURLToPath(new URL('crashing.ts', import.meta.url));

it('loses nothing, reorders nothing and doubles no effect, whichever process is killed at whatever point', async () => {
  await using database = await outboxDatabase(4);
  await crashAndAudit(database, 24);
});

it('nor does a relay over the log', async () => {
  await using server = await isolated('postgres');
  const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {});
  await using database = {
    url: server.url,
    pool,
    db: pgDatabase(pool),
    [Symbol.asyncDispose]: () => pool.end(),
  };
  await createOutboxSlot(database.db, 'crash');
  await migrate(database.db, inboxSchema);
  await crashAndAudit(database, 10, 'crash');
});

/** Kills at least `wanted` relays and producers, each at a random point of its work. */
async function crashAndAudit(database: OutboxDatabase, wanted: number, slot?: string): Promise<void> {
  await database.pool.query(`
    create table produced (key text primary key, n int not null);
    create table deliveries (id text not null);
    create table effects (at bigserial primary key, key text not null, n int not null)`);
  const program = await compiled(SCRIPT);
  const producersDone = gate();
  let seed = Number(process.env['CHAOS_SEED'] ?? 1);
  let crashes = 0;
  const children = new Set<ChildProcess>();
  const killAll = (): void => {
    for (const child of children) child.removeAllListeners('exit').kill('SIGKILL');
  };
  onTestFinished(killAll);

  const start = (role: 'relay' | 'producer'): void => {
    const args = [role, database.url, String(seed++), crashes < wanted ? 'crash' : 'live'];
    const child = fork(program, slot === undefined ? args : [...args, slot], {
      execArgv: ['--enable-source-maps'],
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    children.add(child);
    child.on('exit', (_, signal) => {
      children.delete(child);
      if (signal === 'SIGKILL') crashes++;
      if (role === 'relay' || signal === 'SIGKILL' || crashes < wanted) start(role);
      else producersDone.open();
    });
  };
  start('relay');
  start('relay');
  start('producer');
  await producersDone.opened;
  const missing = 'select from effects having count(*) < (select sum(n) from produced)';
  await expect.poll(() => database.pool.query(missing), { timeout: 240_000 }).toMatchObject({ rowCount: 0 });
  if (slot === undefined)
    await expect.poll(() => createOutbox().status(database.db)).toMatchObject({ pending: 0, dead: 0 });
  killAll();

  const { rows: produced } = await database.pool.query<{ key: string; n: number }>(
    'select key, n from produced order by key',
  );
  const { rows: effects } = await database.pool.query<{ key: string; ns: number[] }>(
    'select key, array_agg(n order by at) as ns from effects group by key order by key',
  );
  expect(effects).toEqual(
    produced.map(({ key, n }) => ({ key, ns: Array.from({ length: n }, (_, index) => index + 1) })),
  );
  const { rows: counts } = await database.pool.query<{ deliveries: number; effects: number }>(
    'select (select count(*) from deliveries)::int as deliveries, (select count(*) from effects)::int as effects',
  );
  expect(crashes).toBeGreaterThanOrEqual(wanted);
  expect(counts[0]?.effects).toBeGreaterThan(500);
  // Without a single duplicate the crashes would have missed the moments that matter.
  expect(counts[0]?.deliveries).toBeGreaterThan(counts[0]?.effects ?? 0);
}
