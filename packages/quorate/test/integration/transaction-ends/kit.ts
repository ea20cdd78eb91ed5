// Ends a transaction before each statement of each call in turn. The oracle is a checksum of all tables.
import { deferred } from '@quorate/runtime';
import type { SqlDatabase, SqlTransaction } from 'quorate/sql';
import { afterAll, expect, test } from 'vitest';
import { type Call, callsOn, named } from './calls.js';
import { type Client, type Clients, settled } from './clients.js';

const SOLD_OUT = new Error('sold out');

function counting(tx: SqlTransaction, onSent: () => void): SqlTransaction {
  const members: Partial<SqlTransaction> = {
    query(text, values) {
      onSent();
      return tx.query(text, values);
    },
    savepoint: (work) => tx.savepoint((inner) => work(counting(inner, onSent))),
  };
  return new Proxy(tx, {
    get(_, name) {
      const member: unknown = Reflect.get(members, name) ?? Reflect.get(tx, name);
      return typeof member === 'function' ? (member.bind(tx) as unknown) : member;
    },
  });
}

interface End {
  readonly commits?: true;
  /** The transaction ends when the call has sent this many statements, and then after this many microtasks. */
  readonly statements: number;
  readonly microtasks?: number;
}

async function overtake(
  client: Client,
  call: Call,
  id: string,
  { commits, statements, microtasks = 0 }: End,
) {
  const reached = deferred();
  let sent = 0;
  let outcome: unknown = 'running';
  await client(async (tx) => {
    const counted = counting(tx, () => {
      if (++sent === statements) reached.resolve();
    });
    settled.call = call.run(counted, id).then(
      () => (outcome = 'done'),
      (error: unknown) => (outcome = error),
    );
    if (statements > 0) await Promise.race([reached.promise, settled.call]);
    for (let left = microtasks; left > 0; left--) await Promise.resolve();
    if (!commits) throw SOLD_OUT;
  }).catch((error: unknown) => {
    if (error !== SOLD_OUT) throw error;
  });
  const atEnd = outcome;
  await settled.call;
  return { atEnd, outcome, sent };
}

async function checksumOf(db: SqlDatabase): Promise<() => Promise<unknown>> {
  const isMysql = db.dialect === 'mysql';
  // Nothing writes to outbox_lock, which is large.
  const { rows } = await db.query<{ name: string }>(
    `select table_name as name from information_schema.tables where table_type = 'BASE TABLE'
      and table_schema = ${isMysql ? 'database()' : 'current_schema()'} and table_name <> 'outbox_lock'`,
  );
  const names = rows.map(({ name }) => name);
  if (isMysql) return async () => (await db.query(`checksum table ${names.join()}`)).rows;
  // A row gets a new place with each write. The function keeps its plan.
  const sums = names.map((name) => `'${name}', (select sum(hashtext(ctid::text || xmin)) from ${name})`);
  await db.query(
    `create function sums() returns json language plpgsql as $$ begin return json_build_object(${sums.join()}); end $$`,
  );
  return async () => (await db.query('select sums()')).rows;
}

export async function testTransactionEnds({ db, waiting, others, close }: Clients): Promise<void> {
  const { q, calls: common, sqlCalls } = await callsOn(db);
  const calls = Object.entries({ ...common, ...(await sqlCalls()) });
  const clients = Object.entries({ ...waiting, ...others });
  const checksum = await checksumOf(db);
  afterAll(() => q.close().then(close));
  let count = 0;
  async function prepare(call: Call) {
    const id = `id${String(count++)}`;
    await call.given?.(id);
    return { id, before: await checksum() };
  }

  test.each(calls)('%s leaves nothing after a rollback before any of its statements', async (_, call) => {
    const { id, before } = await prepare(call);
    for (const [name, client] of clients) {
      for (let statements = 0; ; statements++) {
        const { outcome, sent } = await overtake(client, call, id, { statements });
        if (sent < statements) expect(outcome, name).toBe('done');
        if (outcome === 'done' && sent <= statements) break;
      }
      expect(await checksum(), name).toEqual(before);
    }
    await db.transaction((tx) => call.run(tx, id));
    expect(await checksum()).not.toEqual(before);
  });

  test.each(clients)(
    'a rollback of %s leaves nothing, in whichever microtask it comes',
    async (_, client) => {
      const call = named(common, 'task begin');
      const { id, before } = await prepare(call);
      for (let microtasks = 0; microtasks < 20; microtasks++)
        await overtake(client, call, id, { statements: 0, microtasks });
      expect(await checksum()).toEqual(before);
    },
  );

  async function expectWhole(client: Client, call: Call, statements: number) {
    const { id, before } = await prepare(call);
    expect((await overtake(client, call, id, { statements, commits: true })).atEnd).toBe('done');
    expect(await checksum()).not.toEqual(before);
  }

  test.each(Object.entries(waiting))(
    'a commit of %s waits for a call that is not awaited',
    async (_, client) => {
      for (const statements of [0, 1, 2])
        await expectWhole(client, named(common, 'publish with options'), statements);
    },
  );

  test.each(calls.filter(([, call]) => !call.runsWork))('a commit waits for %s', async (_, call) => {
    await expectWhole(named(waiting, 'TypeORM'), call, 1);
  });
}
