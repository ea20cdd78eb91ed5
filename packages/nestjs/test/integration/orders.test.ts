// @tier slow
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createOutbox, inboxSchema, outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { tccSagaSchema } from '@quorate/tcc-saga';
import { type FreshDatabase, freshDatabase, service } from '@quorate/testing';
import { Pool } from 'pg';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

const file = (name: string): string => join(import.meta.dirname, name);

interface Answer {
  readonly ready?: string;
  readonly call?: string;
  readonly error?: string;
}

/** One replica of the application, in a process of its own. */
class Replica {
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  static async start(major: number, env: NodeJS.ProcessEnv): Promise<{ replica: Replica; version: string }> {
    const older = major === 11 ? ['--import', file('nest-11.mjs')] : [];
    const child = spawn(
      process.execPath,
      ['--conditions=@quorate/source', ...older, '--import', 'tsx', file('orders.fixture.ts')],
      {
        env: { ...process.env, ...env, TSX_TSCONFIG_PATH: file('../../tsconfig.json') },
        stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      },
    );
    const [message] = (await Promise.race([
      once(child, 'message'),
      once(child, 'exit').then(() => Promise.reject(new Error('the application did not start'))),
    ])) as [Answer];
    return { replica: new Replica(child), version: message.ready ?? '' };
  }

  /** Calls a service of the application; rejects when it does. */
  call(call: string, value: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const listen = (answer: Answer & { value?: number }): void => {
        if (answer.call !== call || answer.value !== value) return;
        this.#child.off('message', listen);
        if (answer.error === undefined) resolve();
        else reject(new Error(answer.error));
      };
      this.#child.on('message', listen).send({ call, value });
    });
  }

  /** Ends it as an orchestrator does, or by force. */
  async terminate(by: NodeJS.Signals = 'SIGTERM'): Promise<NodeJS.Signals | null> {
    this.#child.kill(by);
    const [, signal] = (await once(this.#child, 'exit')) as [number | null, NodeJS.Signals | null];
    return signal;
  }
}

describe.each([12, 11])('two replicas of an application on NestJS %i', (major) => {
  let database: FreshDatabase;
  let pool: Pool;
  let replicas: Replica[] = [];
  /** Relays that could not give their leases back; these may outlast the tests. */
  let killedOwners: string[] = [];

  beforeAll(async () => {
    database = await freshDatabase('postgres');
    // Dropping the database ends the connections that are still closing.
    pool = new Pool({ connectionString: database.url }).on('error', () => undefined);
    const db = pgDatabase(pool);
    await migrate(db, outboxSchema);
    await migrate(db, inboxSchema);
    await migrate(db, tccSagaSchema);
    await pool.query('create table notes (at serial, what text, detail text)');
    await pool.query('create table counters (id int primary key, total int not null)');
    await pool.query('insert into counters values (1, 0)');
    await startReplicas();
  });

  async function startReplicas(): Promise<void> {
    const env = { DATABASE_URL: database.url, REDIS_URL: await service('redis') };
    const started = await Promise.all([Replica.start(major, env), Replica.start(major, env)]);
    for (const { version } of started) expect(version).toMatch(new RegExp(`^${String(major)}\\.`));
    replicas = started.map(({ replica }) => replica);
  }

  afterAll(async () => {
    await pool.end();
    await database.drop();
  });

  const notes = async (what: string): Promise<string[]> => {
    const { rows } = await pool.query<{ detail: string }>(
      'select detail from notes where what = $1 order by at',
      [what],
    );
    return rows.map(({ detail }) => detail);
  };

  const outboxIsEmpty = (): Promise<void> =>
    expect.poll(() => createOutbox().status(pgDatabase(pool))).toMatchObject({ pending: 0 });

  const leaseOwners = async (): Promise<string[]> => {
    const { rows } = await pool.query<{ owner: string }>(
      'select distinct owner from outbox_partition where owner is not null and lease_until > now()',
    );
    return rows.map(({ owner }) => owner);
  };

  it('run a method with WithLock one at a time', async () => {
    const calls = Array.from({ length: 20 }, (_, index) => replicas[index % 2]?.call('count', index + 1));
    await Promise.all(calls.map((call) => Promise.resolve(call)));
    expect((await pool.query('select total from counters')).rows).toEqual([{ total: 210 }]);
  });

  it('hand each event to every method of its topic, and repeat only the one that failed', async () => {
    for (const id of [1, 2, 3]) await replicas[id % 2]?.call('place', id);
    await outboxIsEmpty();
    expect(await notes('mail')).toEqual(['1', '2', '3']);
    expect(await notes('invoice')).toEqual(['1', '2', '3']);
  });

  it('do not repeat the method that succeeded after both were killed', async () => {
    await replicas[0]?.call('place', 4);
    await expect
      .poll(async () => (await pool.query('select 1 from outbox_message where attempts > 0')).rowCount)
      .toBe(1);
    await Promise.all(replicas.map((replica) => replica.terminate('SIGKILL')));
    await pool.query("insert into notes (what) values ('paper')");
    killedOwners = await leaseOwners();
    await startReplicas();
    await outboxIsEmpty();
    expect(await notes('mail')).toEqual(['1', '2', '3', '4']);
    expect(await notes('invoice')).toEqual(['1', '2', '3', '4']);
  });

  it('run sagas whose definitions services have registered', async () => {
    await replicas[0]?.call('book', 2);
    await replicas[1]?.call('book', 3);
    expect(await notes('booking')).toEqual(['confirmed', 'cancelled']);
  });

  it('answer requests and get events over a transport of this toolkit', async () => {
    await replicas[0]?.call('buy', 3);
    await expect.poll(() => notes('counted')).toEqual(['3']);
    await replicas[0]?.call('buy', 4);
    expect((await notes('bought')).map((answer) => JSON.parse(answer) as unknown)).toEqual([
      { reserved: 3 },
      { code: 'OUT_OF_STOCK', left: 3 },
    ]);
    await expect.poll(() => notes('counted')).toEqual(['3', '4']);
  });

  it('run a scheduled method on one of them, with the decorators in either order', async () => {
    await Promise.all(replicas.map((replica) => replica.call('tick', 1)));
    expect((await notes('job')).sort()).toEqual(['invoices', 'reminders']);
  });

  it('close everything on SIGTERM, and end the pool last', async () => {
    const signals = await Promise.all(replicas.map((replica) => replica.terminate()));
    expect(signals).toEqual(['SIGTERM', 'SIGTERM']);
    expect(await notes('closed')).toHaveLength(2);
    expect((await leaseOwners()).filter((owner) => !killedOwners.includes(owner))).toEqual([]);
  });
});
