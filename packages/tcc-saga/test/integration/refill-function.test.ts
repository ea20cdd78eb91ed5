// Three texts complete tasks and claim the next ones: the function for plain ends, the call of the two general functions, and the
// plain statements. They run on the same generated tables here, and must leave the same rows and give the same answer.
import { systemRuntime } from '@quorate/runtime';
import { testSeeds } from '@quorate/simulator';
import { inSchema, migrate, type SqlDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator, defineTask, taskClient, tccSagaSchema } from '@quorate/tcc-saga';
import * as fc from 'fast-check';
import type { PoolClient } from 'pg';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { PostgresClaims } from '../../src/stores/postgres/postgres-claims.js';
import { arePlainEnds } from '../../src/stores/postgres/refill-statement.js';
import { STORE, storeValues } from '../../src/stores/postgres/store-statement.js';
import { ANY_LEASE, BACKDATED } from '../../src/stores/sql/sql-notes.js';
import type { CheckedRow } from '../../src/stores/store.js';
import { CountingDatabase, sagaDatabase, testPool, uniqueId } from './support.js';

const database = await sagaDatabase();
afterAll(() => database.drop());
const { rows: servers } = await database.db.query<{ server: string }>(
  'select extract(epoch from pg_postmaster_start_time())::text as server',
);
const SERVER = servers[0]?.server;

/** Mostly the first value, so that many ends are stored and many rows are claimed. */
const mostly = <const T>(usual: T, ...others: T[]) =>
  fc.oneof({ weight: 8, arbitrary: fc.constant(usual) }, fc.constantFrom(...others));

const KNOWN = '{"task":true,"note":"a \\"b\\" \\\\ \\n é 😀"}';
const row = (dueS: fc.Arbitrary<number>, owner: fc.Arbitrary<string | null>) =>
  fc.record({
    definition: mostly('job', 'other'),
    version: mostly(-2, 1, -3),
    shape: mostly('task', ''),
    status: mostly('running', 'compensating'),
    reason: mostly(null, 'deadline'),
    input: fc.jsonValue({ maxDepth: 1 }).map((value) => JSON.stringify([value, 'a\nb'], undefined, 1)),
    state: mostly(KNOWN, '{"task":true}'),
    error: mostly(null, 'an earlier error'),
    lease_owner: owner,
    fence: mostly(3, 4),
    attempts: fc.nat(3),
    mail: mostly('', '{"signal":1}', '{"type":"cancel"}', `{"signal":"${'x'.repeat(5_000)}"}`),
    nudged: fc.nat(1),
    queued: mostly(null, 0),
    priority: fc.constantFrom(0, 0, 1, -1, 2),
    has_deadline: fc.boolean(),
    has_ended: mostly(false, true),
    due_s: dueS,
    isLocked: mostly(false, true),
  });

const tables = fc.record({
  // The lease of a task that ends may have expired.
  ending: fc.array(row(mostly(9_000, -9_000), mostly<string | null>('me', 'another', null)), {
    minLength: 1,
    maxLength: 6,
  }),
  waiting: fc.array(row(mostly(-5_000, -7_000, 9_000), mostly(null, 'a dead worker')), { maxLength: 12 }),
  spare: mostly(0, 1, 6),
  server: mostly(SERVER, 'the former primary'),
  paused: mostly('other', 'job'),
  note: mostly('a worker', ANY_LEASE, BACKDATED),
  isNoteExpired: fc.boolean(),
  pruned: fc.nat(2),
  deleted: fc.nat(2),
});
type Tables = typeof tables extends fc.Arbitrary<infer T> ? T : never;

const rowsOf = ({ ending, waiting }: Tables) =>
  [...ending, ...waiting].map((one, at) => ({ ...one, id: `"${at}", {x}`, due_s: one.due_s + at }));

async function fill(given: Tables) {
  const { db } = database;
  await db.query(
    'delete from saga_instance; delete from saga_instance_paused; delete from saga_instance_worker; ' +
      'delete from saga_instance_pruned; delete from saga_instance_deleted',
  );
  await db.query(
    `insert into saga_instance (id, definition, version, shape, status, reason, input, state, error, lease_owner, fence, attempts, mail,
       mail_count, nudged, queued, priority, deadline_ms, deadline_at, ended_at, next_run_at)
     select id, definition, version, shape, status, reason, input::json, state::json, error, lease_owner, fence, attempts, mail,
       (mail <> '')::int, nudged, queued, priority, 36e6, case when has_deadline then now() + interval '20 hours' end,
       case when has_ended then now() - interval '30 hours' end, now() + due_s * interval '1 second'
     from json_to_recordset($1) as r (id text, definition text, version int, shape text, status text, reason text, input text, state text,
       error text, lease_owner text, fence int, attempts int, mail text, nudged int, queued int, priority int, has_deadline bool,
       has_ended bool, due_s int)`,
    [JSON.stringify(rowsOf(given))],
  );
  await db.query('insert into saga_instance_paused values ($1)', [given.paused]);
  await db.query(`insert into saga_instance_worker values ($1, '', $2)`, [
    given.note,
    given.isNoteExpired ? 1 : 9e12,
  ]);
  if (given.pruned > 0) await db.query('insert into saga_instance_pruned values (1, $1)', [given.pruned]);
  if (given.deleted > 0)
    await db.query(`insert into saga_instance_deleted values ('job', $1)`, [given.deleted]);
}

function endOf(id: string, server: string | undefined): CheckedRow {
  return {
    ...{ id, fence: 3, why: 'end', error: undefined, attempts: 1, delayMs: 0, mailCount: 0 },
    record: { status: 'completed' },
    state: JSON.stringify({ task: true, result: id }),
    basis: {
      ...{ owner: 'me', server, unanswered: undefined, lastMessage: '', ended: [] },
      confirmed: { status: 'running', state: KNOWN },
    },
  };
}

/** Claims on one connection, for which the functions in `missing` do not exist. */
function claimsOn(client: PoolClient, missing: RegExp | undefined, sent: string[]) {
  const db = new CountingDatabase(database.db);
  vi.spyOn(db, 'query').mockImplementation((text, values) => {
    if (missing?.test(text) === true) return Promise.reject(Object.assign(new Error(), { code: '42883' }));
    sent.push(text);
    return client.query(text, values as unknown[]) as never;
  });
  return new PostgresClaims(db, systemRuntime);
}

const hours = (ms: number) => Math.round(ms / 36e5);
const ROWS = `select to_jsonb(s) - '{next_run_at,deadline_at,ended_at}'::text[] as columns, s.state::text as state,
  round(extract(epoch from next_run_at - now()) / 1000)::int as due, round(extract(epoch from deadline_at - now()) / 3600)::int as deadline,
  round(extract(epoch from ended_at - now()) / 3600)::int as ended from saga_instance s order by id`;

/** Runs one of the texts in a transaction that is rolled back. Times are rounded. */
async function outcomeOf(way: 'function' | 'two functions' | 'statements', given: Tables) {
  const ends = rowsOf(given)
    .slice(0, given.ending.length)
    .map(({ id }) => endOf(id, given.server));
  const definitions = [{ name: 'job', version: 1 }];
  const client = await database.pool.connect();
  const sent: string[] = [];
  try {
    await client.query('begin');
    let answer;
    if (way === 'statements') {
      const { rows } = await client.query<{ at: number; locked: number }>(STORE, storeValues(ends));
      const stored = rows.flatMap(({ at, locked }) => (locked === 0 ? (ends[at - 1] ?? []) : []));
      const limit = Math.max(0, stored.length - given.spare);
      const claims = claimsOn(client, /saga_instance_claim/, sent);
      answer = { stored, claimed: await claims.claim('me', definitions, limit, 4e6, true) };
    } else {
      const claims = claimsOn(client, way === 'function' ? undefined : /saga_instance_refill/, sent);
      const limit = ends.length - given.spare;
      answer = await claims.endAndClaim(ends, { owner: 'me', definitions, limit, leaseMs: 4e6 });
      expect(sent.at(-1)?.includes('saga_instance_refill($1')).toBe(way === 'function');
    }
    return {
      stored: answer.stored.map(({ id }) => id).toSorted(),
      claimed: answer.claimed.map((one) => ({
        ...one,
        nowMs: hours(one.nowMs - systemRuntime.now()) === 0,
        remainingMs: hours(one.remainingMs),
      })),
      rows: (await client.query(ROWS)).rows,
    };
  } finally {
    await client.query('rollback');
    client.release();
  }
}

it('gives the same results as the general functions and the plain statements', async () => {
  const { from, count } = testSeeds(150);
  const seen = { stored: 0, refused: 0, claimed: 0 };
  const rival = await database.pool.connect();
  onTestFinished(() => rival.release(true));
  await fc.assert(
    fc.property(tables, async (given) => {
      await rival.query('rollback');
      await fill(given);
      const locked = rowsOf(given).flatMap(({ id, isLocked }) => (isLocked ? [id] : []));
      await rival.query('begin');
      await rival.query('select from saga_instance where id = any ($1) for update', [locked]);
      const outcome = await outcomeOf('function', given);
      expect(outcome).toEqual(await outcomeOf('two functions', given));
      // Only a poll claims while a note is in force.
      if (given.isNoteExpired || given.note === 'a worker')
        expect(outcome).toEqual(await outcomeOf('statements', given));
      else expect(outcome.claimed).toEqual([]);
      seen.stored += outcome.stored.length;
      seen.refused += given.ending.length - outcome.stored.length;
      seen.claimed += outcome.claimed.length;
    }),
    { seed: from, numRuns: count },
  );
  if (count >= 100) for (const times of Object.values(seen)) expect(times).toBeGreaterThan(count / 4);
});

describe('an end is not plain', () => {
  const plain = endOf('a', SERVER);
  const { basis } = plain;
  it('unless it only completes the task', () => expect(arePlainEnds([plain, plain], 'me')).toBe(true));

  it.each<Partial<CheckedRow>>([
    { why: 'retry' },
    { record: { ...plain.record, status: 'compensated' } },
    { record: { ...plain.record, reason: 'deadline' } },
    { error: 'failed' },
    { attempts: 2 },
    { delayMs: 1 },
    { mailCount: 1 },
    { page: { at: 0, text: '[]' } },
    { queueKey: 'key' },
    { basis: { ...basis, owner: 'another' } },
    { basis: { ...basis, server: 'another' } },
    { basis: { ...basis, server: undefined } },
    { basis: { ...basis, unanswered: basis.confirmed } },
    { basis: { ...basis, lastMessage: '"atMs":1' } },
    { basis: { ...basis, ended: ['child'] } },
    { basis: { ...basis, confirmed: { status: 'stuck', state: KNOWN } } },
    { basis: { ...basis, confirmed: { status: 'running', state: '{\n}' } } },
    { basis: { ...basis, confirmed: { status: 'running', state: `"${'x'.repeat(1_000)}"` } } },
  ])('with difference %#', (difference) => {
    expect(arePlainEnds([plain, { ...plain, ...difference }], 'me')).toBe(false);
  });
});

describe('a backlog is worked off', () => {
  /** Runs twenty tasks, one at a time. Returns the number of calls of the function that succeeded, and of those that failed. */
  async function workOff(db: SqlDatabase, schema: string) {
    const [ran, errors, calls]: [number[], unknown[], number[]] = [[], [], [0, 0]];
    const query = db.query.bind(db);
    vi.spyOn(db, 'query').mockImplementation((text, ...rest) => {
      const answer = query(text, ...rest);
      const count = (at: number) => () => void (calls[at] = (calls[at] ?? 0) + 1);
      if (text.includes('saga_instance_refill_qualified($1')) answer.then(count(0), count(1));
      return answer;
    });
    const job = defineTask('job', (input: number) => ran.push(input), { localConcurrency: 1 });
    const options = { definitions: [job], onError: (error: unknown) => errors.push(error) };
    const worker = createCoordinator({ db: inSchema(db, schema), ...options });
    onTestFinished(() => worker.close());
    const inputs = Array.from({ length: 20 }, (_, input) => input);
    const tasks = taskClient(worker, job);
    await tasks.beginMany(inputs.map((input) => ({ input })));
    await worker.start();
    await vi.waitFor(async () => expect(await tasks.list({ status: 'completed' })).toHaveLength(20), 60_000);
    expect({ ran, errors }).toEqual({ ran: inputs, errors: [] });
    return calls;
  }

  function connect(user?: string) {
    const pool = testPool(Object.assign(new URL(database.url), user && { username: user }).href);
    onTestFinished(() => pool.end());
    return pgDatabase(pool);
  }

  it('through the function', async () => {
    await migrate(inSchema(database.db, 'whole'), tccSagaSchema);
    expect(await workOff(connect(), 'whole')).toEqual([expect.toSatisfy((calls) => calls > 0), 0]);
  });

  it('before its migration has run', async () => {
    const migrations = tccSagaSchema.migrations.filter(({ id }) => id < 17);
    await migrate(inSchema(database.db, 'early'), { ...tccSagaSchema, migrations });
    expect(await workOff(connect(), 'early')).toEqual([0, 0]);
  });

  it('before its migration has run, on a client whose transaction is open', async () => {
    const migrations = tccSagaSchema.migrations.filter(({ id }) => id < 17);
    await migrate(inSchema(database.db, 'rolled_back'), { ...tccSagaSchema, migrations });
    const client = await database.pool.connect();
    onTestFinished(() => client.release(true));
    await client.query('begin');
    expect(await workOff(pgDatabase(client), 'rolled_back')).toEqual([0, 0]);
  });

  it('by a role that may not call it', async () => {
    await migrate(inSchema(database.db, 'guarded'), tccSagaSchema);
    const role = uniqueId('app').replaceAll('-', '_').toLowerCase();
    await database.db.query(
      `create role ${role} login password '${decodeURIComponent(new URL(database.url).password)}'; ` +
        `grant usage on schema guarded to ${role}; grant all on all tables in schema guarded to ${role}; ` +
        'revoke execute on function guarded.saga_instance_refill_qualified from public',
    );
    onTestFinished(async () => {
      await database.db.query(`drop owned by ${role}; drop role ${role}`);
    });
    expect(await workOff(connect(role), 'guarded')).toEqual([0, 0]);
  });
});
