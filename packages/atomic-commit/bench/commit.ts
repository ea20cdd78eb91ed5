/**
 * Transactions per second over two databases, beside the same statements by hand without a coordinator: PREPARE TRANSACTION
 * and COMMIT PREPARED in PostgreSQL, XA in MariaDB. By hand nothing is decided and nothing can be recovered, so it is a limit
 * and no alternative.
 *
 * Private servers that sync each commit. Each client changes a row of its own in both databases.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  createTransactionManager,
  type DecisionLog,
  decisionSchema,
  sqlDecisions,
  sqlParticipant,
} from '@quorate/atomic-commit';
import { logDecisions } from '@quorate/atomic-commit/durable-log';
import { createFileLog } from '@quorate/durable-log/file';
import { deferred, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlConnection, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { isolated, TWO_PHASE } from '@quorate/testing';
import { reportTable } from '@quorate/testing/bench';
import { createPool } from 'mysql2/promise';
import { Pool } from 'pg';

const ROUNDS = 5;
const ROUND_MS = 500;
const WIDTHS = [1, 32];

await using postgres = await isolated('postgres', { settings: { fsync: 'on', ...TWO_PHASE } });
await using mariadb = await isolated('mysql', { settings: { 'innodb-flush-log-at-trx-commit': '1' } });
const directory = await mkdtemp(join(tmpdir(), 'decisions-'));

/** Two databases of one server, and one for decisions. */
async function databases(
  kind: 'postgres' | 'mysql',
): Promise<readonly [SqlDatabase, SqlDatabase, SqlDatabase]> {
  const url = kind === 'postgres' ? postgres.url : mariadb.url;
  const open = (address: string): SqlDatabase =>
    kind === 'postgres'
      ? pgDatabase(new Pool({ connectionString: address, max: 32 }))
      : mysqlDatabase(createPool({ uri: address, connectionLimit: 32 }));
  const server = open(url);
  const names = ['one', 'two'];
  for (const name of names) await server.query(`create database bench_${name}`);
  const [one, two, ledger] = [...names, 'one'].map((name) => open(new URL(`/bench_${name}`, url).href));
  if (one === undefined || two === undefined || ledger === undefined) throw new Error('no databases');
  for (const db of [one, two]) {
    await db.query('create table account (id int primary key, balance int not null)');
    await db.query(
      `insert into account values ${Array.from({ length: 32 }, (_, id) => `(${String(id)}, 0)`).join(', ')}`,
    );
  }
  await migrate(ledger, decisionSchema);
  return [one, two, ledger];
}

const change = (tx: SqlConnection, client: number): Promise<unknown> =>
  tx.query(`update account set balance = balance + 1 where id = ${String(client)}`);

let ids = 0;

/** Both branches at once, each on a connection that is held, with the fewest statements. */
async function byHand(databases: readonly SqlDatabase[], client: number): Promise<void> {
  const id = `bare-${String(ids++)}`;
  const held = databases.map((db, index) => {
    const steps = { prepared: deferred(), commit: deferred() };
    const name = `'${id}-${String(index)}'`;
    const done = db.session(async (session) => {
      const isPostgres = db.dialect === 'postgres';
      await session.query(isPostgres ? 'begin' : `xa start ${name}`);
      await change(session, client);
      if (!isPostgres) await session.query(`xa end ${name}`);
      await session.query(isPostgres ? `prepare transaction ${name}` : `xa prepare ${name}`);
      steps.prepared.resolve();
      await steps.commit.promise;
      await session.query(isPostgres ? `commit prepared ${name}` : `xa commit ${name}`);
    });
    return { ...steps, done };
  });
  await Promise.all(held.map(({ prepared }) => prepared.promise));
  for (const { commit } of held) commit.resolve();
  await Promise.all(held.map(({ done }) => done));
}

/** Runs `one` for a while, `width` at a time; how many per second. */
async function rate(width: number, one: (client: number) => Promise<void>): Promise<number> {
  const start = systemRuntime.monotonic();
  let count = 0;
  await Promise.all(
    Array.from({ length: width }, async (_, client) => {
      while (systemRuntime.monotonic() - start < ROUND_MS) {
        await one(client);
        count++;
      }
    }),
  );
  return (count * 1000) / (systemRuntime.monotonic() - start);
}

const median = (values: readonly number[]): number =>
  [...values].sort((a, b) => a - b)[values.length >> 1] ?? 0;

const table: Record<string, Record<string, string>> = {};
for (const kind of ['postgres', 'mysql'] as const) {
  const storage = createFileLog({ directory: join(directory, kind) });
  const [one, two, ledger] = await databases(kind);
  const [left, right] = [sqlParticipant('one', one), sqlParticipant('two', two)];
  const manager = (name: string, decisions: DecisionLog) => {
    const made = createTransactionManager({ name, participants: [left, right], decisions });
    return async (client: number): Promise<void> => {
      await made.atomic([left, right], async (transactions) => {
        await Promise.all(transactions.map((tx) => change(tx, client)));
      });
    };
  };
  const contenders = {
    'by hand': (client: number) => byHand([one, two], client),
    'decisions in durable-log': manager(`${kind}-log`, logDecisions(storage)),
    'decisions in a table': manager(`${kind}-table`, sqlDecisions(ledger)),
    'last resource': manager(`${kind}-last`, sqlDecisions(ledger, { lastResource: left })),
  };
  for (const width of WIDTHS) {
    const rates = new Map<string, number[]>();
    // The first round is not measured, and the others are interleaved.
    for (let round = 0; round <= ROUNDS; round++) {
      for (const [name, run] of Object.entries(contenders)) {
        const perSecond = await rate(width, run);
        if (round > 0) rates.set(name, [...(rates.get(name) ?? []), perSecond]);
      }
    }
    const limit = median(rates.get('by hand') ?? []);
    for (const [name, measured] of rates) {
      table[`${kind}, ${String(width)} at a time: ${name}`] = {
        'per second': median(measured).toFixed(0),
        'of the limit': (median(measured) / limit).toFixed(2),
      };
    }
  }
}
reportTable('Transactions over two databases', table);
await rm(directory, { recursive: true });
process.exit();
