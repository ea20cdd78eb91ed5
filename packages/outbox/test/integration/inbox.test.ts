// @tier slow
import { createInbox } from '@quorate/outbox';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type AnyOutboxDatabase, gate, outboxDatabaseOn } from './support.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('an inbox on %s', (dialect) => {
  let opened: AnyOutboxDatabase;
  let db: SqlDatabase<Dialect>;
  const inbox = createInbox({ consumer: 'mailer' });

  beforeAll(async () => {
    opened = await outboxDatabaseOn(dialect, 1);
    ({ db } = opened);
    await db.query('create table effect (n int not null)');
  });
  afterAll(async () => {
    await opened[Symbol.asyncDispose]();
  });

  const effects = async (): Promise<number> => {
    const { rows } = await db.query<{ n: number | string }>('select count(*) as n from effect');
    return Number(rows[0]?.n);
  };
  const insert = (n: number): string => `insert into effect (n) values (${String(n)})`;

  it('runs the work once per message and consumer, and returns what it returned the first time', async () => {
    const take = (consumer: string) =>
      db.transaction((tx) =>
        createInbox({ consumer }).once(tx, 'm-1', async () => {
          await tx.query(insert(1));
          return { mail: 17 };
        }),
      );
    const before = await effects();
    expect(await inbox.has(db, 'm-1')).toBe(false);
    expect(await take('mailer')).toEqual({ outcome: 'executed', result: { mail: 17 } });
    expect(await inbox.has(db, 'm-1')).toBe(true);
    expect(await take('mailer')).toEqual({ outcome: 'duplicate', result: { mail: 17 } });
    expect(await take('mailer ')).toEqual({ outcome: 'executed', result: { mail: 17 } });
    expect(await take('Mailer')).toEqual({ outcome: 'executed', result: { mail: 17 } });
    expect(await effects()).toBe(before + 3);
  });

  it('takes a message in a transaction of its own, and keeps the types of its result', async () => {
    const result = { at: new Date(5), id: 2n ** 64n, seats: new Set([Buffer.of(255)]), none: undefined };
    const before = await effects();
    const failing = inbox.transaction(db, 'own', (tx) =>
      tx.query(insert(1)).then(() => Promise.reject(new Error('later'))),
    );
    await expect(failing).rejects.toThrow('later');
    const take = () => inbox.transaction(db, 'own', (tx) => tx.query(insert(1)).then(() => result));
    expect([await take(), await take()]).toStrictEqual([
      { outcome: 'executed', result },
      { outcome: 'duplicate', result },
    ]);
    expect(await effects()).toBe(before + 1);
  });

  it('leaves no mark when the transaction is rolled back', async () => {
    const rolledBack = db.transaction(async (tx) => {
      await inbox.once(tx, 'm-2', () => tx.query(insert(2)).then(() => undefined));
      throw new Error('later');
    });
    await expect(rolledBack).rejects.toThrow('later');
    expect(await db.transaction((tx) => inbox.once(tx, 'm-2', () => undefined))).toEqual({
      outcome: 'executed',
      result: undefined,
    });
  });

  it('leaves neither mark nor effect of work that threw, also if the caller goes on and commits', async () => {
    const before = await effects();
    await db.transaction(async (tx) => {
      const work = inbox.once(tx, 'm-3', async () => {
        await tx.query(insert(3));
        throw new Error('half done');
      });
      await expect(work).rejects.toThrow('half done');
    });
    expect(await effects()).toBe(before);
    expect(await db.transaction((tx) => inbox.once(tx, 'm-3', () => 'again'))).toMatchObject({
      outcome: 'executed',
    });
  });

  it.each([
    ['as the first step', {}, 0],
    ['after a write', {}, 1],
    ['under an idle limit', { idleTimeoutMs: 600_000 }, 0],
  ])('goes on in a transaction after a statement of the work failed %s', async (id, options, earlier) => {
    const before = await effects();
    const run = (end: () => void) =>
      db.transaction(async (tx) => {
        if (earlier === 1) await tx.query(insert(1));
        const work = () => tx.query(insert(2)).then(() => tx.query('insert into effect (n) values (null)'));
        await expect(inbox.once(tx, id, work)).rejects.toThrow(/null/i);
        if (dialect === 'postgres' && 'idleTimeoutMs' in options)
          expect((await tx.query('show idle_in_transaction_session_timeout')).rows).toEqual([
            { idle_in_transaction_session_timeout: '10min' },
          ]);
        await tx.query(insert(3));
        end();
      }, options);
    await expect(run(() => expect.unreachable('changed its mind'))).rejects.toThrow('changed its mind');
    expect(await effects()).toBe(before);
    await run(() => {});
    expect([await effects(), await inbox.has(db, id)]).toEqual([before + earlier + 1, false]);
  });

  it.runIf(dialect === 'postgres')('fails if the work has swallowed an error that aborts it', async () => {
    await db.transaction(async (tx) => {
      const swallowing = inbox.once(tx, 'swallowed', () => tx.query('select 1 / 0').then(String, () => {}));
      await expect(swallowing).rejects.toMatchObject({ code: '25P02' });
      await inbox.once(tx, 'after it', () => {});
    });
    expect([await inbox.has(db, 'swallowed'), await inbox.has(db, 'after it')]).toEqual([false, true]);
  });

  it('of concurrent duplicates one runs, and the others wait for it', async () => {
    const before = await effects();
    const entered = gate();
    const finish = gate();
    let runs = 0;
    const take = () =>
      db.transaction((tx) =>
        inbox.once(tx, 'm-4', async () => {
          runs++;
          entered.open();
          await finish.opened;
          await tx.query(insert(4));
          return runs;
        }),
      );
    const first = take();
    await entered.opened;
    const others = Array.from({ length: 4 }, take);
    finish.open();
    const results = await Promise.all([first, ...others]);
    expect(results.map(({ outcome }) => outcome).sort()).toEqual([
      ...Array.from({ length: 4 }, () => 'duplicate'),
      'executed',
    ]);
    expect(results.every(({ result }) => result === 1)).toBe(true);
    expect(await effects()).toBe(before + 1);
  });

  it('holds under REPEATABLE READ, with the retry of the database', async () => {
    const take = () =>
      db.transaction((tx) => inbox.once(tx, 'm-5', () => tx.query(insert(5)).then(() => 5)), {
        isolation: 'repeatable read',
      });
    const before = await effects();
    const results = await Promise.all(Array.from({ length: 5 }, take));
    expect(results.filter(({ outcome }) => outcome === 'executed')).toHaveLength(1);
    expect(results.every(({ result }) => result === 5)).toBe(true);
    expect(await effects()).toBe(before + 1);
  });

  it('works inside the work of another message', async () => {
    const nested = () =>
      db.transaction((tx) =>
        inbox.once(tx, 'outer', async () => {
          const inner = inbox.once(tx, 'inner', () => {
            throw new Error('inner fails');
          });
          await expect(inner).rejects.toThrow('inner fails');
          return (await inbox.once(tx, 'inner', () => 'second try')).result;
        }),
      );
    expect(await nested()).toEqual({ outcome: 'executed', result: 'second try' });
    expect(await nested()).toEqual({ outcome: 'duplicate', result: 'second try' });
  });

  it('prunes its own old marks in batches, and none that is young', async () => {
    const consumer = createInbox({ consumer: 'pruned' });
    for (let n = 0; n < 25; n++)
      await db.transaction((tx) => consumer.once(tx, `p-${String(n)}`, () => undefined));
    expect(await consumer.prune(db, { olderThanMs: 3_600_000 })).toBe(0);
    const day = { postgres: `interval '1 day'`, mysql: 'interval 1 day', sqlite: '86400000' }[dialect];
    await db.query(`update inbox_seen set seen_at = seen_at - ${day} where consumer = 'pruned'`);
    const controller = new AbortController();
    controller.abort(new Error('stop'));
    const stopped = consumer.prune(db, { olderThanMs: 3_600_000, signal: controller.signal });
    await expect(stopped).rejects.toThrow('stop');
    expect(await consumer.prune(db, { olderThanMs: 3_600_000, batchSize: 10 })).toBe(25);
    expect(await db.transaction((tx) => inbox.once(tx, 'm-1', () => undefined))).toMatchObject({
      outcome: 'duplicate',
    });
  });

  it('refuses identifiers that do not fit and results that JSON cannot hold', async () => {
    const take = (id: unknown, result: unknown) =>
      db.transaction((tx) => inbox.once(tx, id as string, () => result));
    await expect(take('', 1)).rejects.toMatchObject({ option: 'messageId' });
    await expect(take(7, 1)).rejects.toMatchObject({ option: 'messageId' });
    await expect(take('m-6', () => {})).rejects.toMatchObject({ option: 'result' });
    // @ts-expect-error a database is no transaction
    await expect(inbox.once(db, 'm-7', () => 1)).rejects.toMatchObject({ option: 'tx' });
  });

  it('refuses a second message beside the first in one transaction, for the first would undo it', async () => {
    const before = await effects();
    const both = db.transaction((tx) =>
      Promise.all([
        inbox.once(tx, 'side-1', () => tx.query(insert(1)).then(() => undefined)),
        inbox.once(tx, 'side-2', () => tx.query(insert(2)).then(() => undefined)),
      ]),
    );
    await expect(both).rejects.toMatchObject({ code: 'SAVEPOINT_BUSY' });
    expect(await effects()).toBe(before);
  });

  // SQLite has no time zones.
  if (dialect === 'sqlite') return;

  it('sessions in different time zones agree on what is old', async () => {
    const zone = (name: string, offset: string): string =>
      db.dialect === 'postgres' ? `set time zone '${name}'` : `set time_zone = '${offset}'`;
    const consumer = `zones-${db.dialect}`;
    const zoned = createInbox({ consumer });
    await db.session(async (session) => {
      await session.query(zone('America/Lima', '-05:00'));
      await session.query(`insert into inbox_seen (consumer, message_id) values ('${consumer}', 'm')`);
      await session.query(zone('Asia/Shanghai', '+08:00'));
      expect(await zoned.prune(session, { olderThanMs: 3_600_000 })).toBe(0);
      await session.query(db.dialect === 'postgres' ? 'reset time zone' : 'set time_zone = default');
    });
  });
});
