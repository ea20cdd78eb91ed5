/**
 * TCCs per second, 16 at a time, beside three commits by hand in plain pg: begin, decision, end.
 *
 * Two branches that do nothing, so that what is measured is the coordination. A private PostgreSQL with fsync on.
 */
import { strict as assert } from 'node:assert';
import { createHash } from 'node:crypto';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import {
  type Coordinator,
  createCoordinator,
  defineTcc,
  type TccDefinition,
  tccSagaSchema,
} from '@quorate/tcc-saga';
import { isolated } from '@quorate/testing';
import { Pool } from 'pg';
import { beginStatement } from '../src/stores/postgres/begin-statement.js';
import { STORE } from '../src/stores/postgres/store-statement.js';
import { bareCommits, callers, type Contender, contest } from './contest.js';

const WIDTH = 16;
const server = await isolated('postgres', { settings: { fsync: 'on' } });
const pool = new Pool({ connectionString: server.url, max: 10 });
const db = pgDatabase(pool);
await migrate(db, tccSagaSchema);
await db.query('create table confirmed (id text)');

const branch = { try: () => undefined, confirm: () => undefined, cancel: () => undefined };
const coordinators: Coordinator[] = [];

function tcc(hooks: Pick<TccDefinition, 'onConfirmed'>, hooksPerCommit: number): Contender {
  const name = `tcc ${String(coordinators.length)}`;
  const definition: TccDefinition = defineTcc({
    name,
    deadlineMs: 60_000,
    branches: { stock: branch, money: branch },
    ...hooks,
  });
  const coordinator = createCoordinator({ db, definitions: [definition], hooksPerCommit });
  coordinators.push(coordinator);
  coordinator.start();
  return callers(WIDTH, async () =>
    coordinator.wait((await coordinator.begin(definition, { input: null })).id),
  );
}

const tried = { try: 'succeeded', second: 'pending' };
const state = JSON.stringify({ stock: tried, money: tried });
const digest = createHash('sha256').update(state).digest('hex');
const BEGIN = beginStatement({});
let ids = 0;

/** The coordinator's three statements on its own table, each with a commit of its own. */
async function byHand(): Promise<void> {
  const id = `by hand ${String(ids++)}`;
  const columns = (...values: unknown[]): unknown[] => values.map((value) => [value]);
  const write = async (why: string, before: string, status: string, delayMs: number): Promise<void> => {
    const row = [id, 1, why, status, null, state, null, 1, delayMs, 0, null, null, null];
    const values = columns(...row, 'me', before, digest, null, null, '', null, null);
    // The states are lines of one text, and no array.
    const { rowCount } = await pool.query(STORE, values.with(5, state));
    assert.equal(rowCount, 1);
  };
  await pool.query(
    BEGIN,
    columns(id, 'x', 1, '', 'trying', 'null', state, null, 60_000, 15_000, 'me', false, null),
  );
  await write('decision', 'trying', 'confirming', 15_000);
  await write('end', 'confirming', 'confirmed', 0);
}

const empty = { onConfirmed: () => undefined };
await contest(`TCCs, ${String(WIDTH)} at a time`, {
  'the same three statements by hand': callers(WIDTH, byHand),
  'three bare commits': callers(WIDTH, await bareCommits(pool, 2)),
  'no hook': tcc({}, 1),
  'an empty hook': tcc(empty, 1),
  'an empty hook, shared commits': tcc(empty, WIDTH),
  'a hook that inserts, shared commits': tcc(
    { onConfirmed: (tx, { id }) => tx.query('insert into confirmed values ($1)', [id]) },
    WIDTH,
  ),
});
for (const coordinator of coordinators) await coordinator.close();
await pool.end();
await server.stop();
