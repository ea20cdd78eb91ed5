/** The other libraries, and baselines in plain `pg`. The two job queues are tuned for throughput as their manuals advise. */
import { strict as assert } from 'node:assert';
import type { Pool, PoolClient } from 'pg';
import { type Contender, countRows, type Events, type Placed, type Site, STEPS } from './contract.js';

export const VERSIONS = {
  '@dbos-inc/dbos-sdk': '5.3.0',
  bullmq: '6.9.14',
  'graphile-worker': '0.18.1',
  ioredis: '6.2.0',
  'pg-boss': '12.45.0',
};

/** The size of the batches that Quorate's relay claims by default. */
const BATCH = 500;

type Call = (...args: unknown[]) => Promise<unknown>;

/** Transactions on a client of `pg`, in which `publish` adds the events. */
function transactions(
  pool: Pool,
  publish: (client: PoolClient, events: readonly Placed[]) => Promise<unknown>,
): Events['transaction'] {
  return async (work) => {
    const client = await pool.connect();
    await client.query('begin');
    await work({
      query: (text, values) => client.query(text, values),
      publish: (events) => publish(client, events),
    });
    await client.query('commit');
    client.release();
  };
}

interface GraphileWorker {
  readonly Logger: new (factory: () => (level: string, message: string) => void) => unknown;
  readonly run: Call;
}

const ADD_JOB = `select null from graphile_worker.add_job('placed', $1)`;
const ADD_JOBS = `select count(*) from graphile_worker.add_jobs(array(
  select ('placed', payload, null, null, null, null, null, null)::graphile_worker.job_spec
  from json_array_elements($1) as payload))`;

export async function startGraphileWorker({ url, pool, load, handle, fail }: Site): Promise<Contender> {
  const { Logger, run } = load('graphile-worker') as GraphileWorker;
  const logger = new Logger(() => (level, message) => {
    if (level === 'error') fail(message);
  });
  const worker = {
    connectionString: url,
    concurrentJobs: 24,
    maxPoolSize: 25,
    localQueue: { size: BATCH },
    completeJobBatchDelay: 0,
    failJobBatchDelay: 0,
  };
  if (handle) await run({ preset: { worker }, taskList: { placed: handle }, logger, noHandleSignals: true });
  return {
    events: {
      transaction: transactions(pool, (client, events) =>
        events.length === 1
          ? client.query(ADD_JOB, [JSON.stringify(events[0])])
          : client.query(ADD_JOBS, [JSON.stringify(events)]),
      ),
      unfinished: () => countRows(pool, 'graphile_worker.jobs'),
    },
  };
}

interface Boss extends Record<'start' | 'createQueue' | 'work' | 'send' | 'insert', Call> {
  on(event: 'error', listener: (error: unknown) => void): void;
}

export async function startPgBoss({ url, pool, load, handle, fail }: Site): Promise<Contender> {
  const { PgBoss } = load('pg-boss') as { PgBoss: new (options: object) => Boss };
  const boss = new PgBoss({ connectionString: url, useListenNotify: true });
  boss.on('error', fail);
  await boss.start();
  if (handle) {
    await boss.createQueue('placed', { notify: true });
    await boss.work('placed', { batchSize: BATCH, burstWhenBatchFull: true }, (jobs: { data: Placed }[]) => {
      for (const { data } of jobs) handle(data);
      return Promise.resolve();
    });
  }
  return {
    events: {
      transaction: transactions(pool, (client, events) => {
        const options = {
          db: { executeSql: (text: string, values: unknown[]) => client.query(text, values) },
        };
        const jobs = events.map((data) => ({ data }));
        return events.length === 1
          ? boss.send('placed', events[0], options)
          : boss.insert('placed', jobs, options);
      }),
      unfinished: () => countRows(pool, `pgboss.job where state <> 'completed' and name = 'placed'`),
    },
  };
}

type Workflow = (id: string) => Promise<number>;

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow(workflow: Workflow, options: { name: string }): Workflow;
  runStep(step: () => Promise<number>, options: { name: string }): Promise<number>;
  withNextWorkflowID(id: string, begin: () => Promise<number>): Promise<number>;
}

export async function startDbos({ url, pool, load, runStep }: Site): Promise<Contender> {
  const { DBOS } = load('@dbos-inc/dbos-sdk') as { DBOS: Dbos };
  const checkout = DBOS.registerWorkflow(
    async (id) => {
      let total = 0;
      for (const step of STEPS)
        total += await DBOS.runStep(() => runStep(id, step), { name: `step-${step}` });
      return total;
    },
    { name: 'checkout' },
  );
  // Its admin server would listen on a fixed port.
  DBOS.setConfig({ name: 'shop', systemDatabaseUrl: url, logLevel: 'error', runAdminServer: false });
  await DBOS.launch();
  return {
    sagas: {
      run: (id) => DBOS.withNextWorkflowID(id, () => checkout(id)),
      completed: () => countRows(pool, `dbos.workflow_status where status = 'SUCCESS'`),
    },
  };
}

/** The limit of every outbox: a second insert in the transaction. Nothing reads the row, and the event counts as handled at once. */
export async function startPlainRows({ pool, handle }: Site): Promise<Contender> {
  await pool.query('create table plain_events (seq bigserial primary key, payload jsonb not null)');
  const insert = async (client: PoolClient, events: readonly Placed[]): Promise<void> => {
    for (const event of events) {
      await client.query('insert into plain_events (payload) values ($1)', [JSON.stringify(event)]);
      handle?.(event);
    }
  };
  return { events: { transaction: transactions(pool, insert), unfinished: () => Promise.resolve(0) } };
}

/** The fastest lock that PostgreSQL has. It writes nothing, so it has no fence, and it ends with its connection. */
export async function startAdvisoryLocks({ pool }: Site): Promise<Contender> {
  const client = await pool.connect();
  return {
    async lock() {
      await client.query('select pg_advisory_lock($1)', [7]);
      const { rows } = await client.query<{ held: boolean }>('select pg_advisory_unlock($1) as held', [7]);
      assert(rows[0]?.held);
    },
  };
}

/** The simplest lock in a table: two updates, each of which waits for the disk. */
export async function startRowLocks({ pool }: Site): Promise<Contender> {
  await pool.query('create table lock_row (key integer primary key, held boolean not null)');
  await pool.query('insert into lock_row values (7, false)');
  return {
    async lock() {
      for (const held of [true, false]) {
        const text = 'update lock_row set held = $2 where key = $1 and held <> $2';
        assert.equal((await pool.query(text, [7, held])).rowCount, 1);
      }
    },
  };
}
