// @tier slow
// A fail-over, as a client sees it: the last commits are gone, and the server has another identity.
import { deferred, errorCode } from '@quorate/runtime';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { type Instance, isolated } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  createBatchInbox,
  createInbox,
  createOutbox,
  createRelay,
  type InboxMessage,
  inboxSchema,
  outboxSchema,
} from '@quorate/outbox-and-event-sync';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { Collector, LONG_LEASE_MS, outboxDatabaseOn } from '../../../outbox/test/integration/support.js';

const WAIT = { timeout: 60_000, interval: 20 };
const [outbox, inbox] = [createOutbox(), createInbox({ consumer: 'billing' })];

describe.each(['postgres', 'mysql'] as const)('after a fail-over of %s', (dialect) => {
  let server: Instance;
  let db: SqlDatabase<Dialect>;
  let end: () => Promise<void>;
  let serverId = 1;
  let reported: unknown[];
  const onError = (error: Error): void => void reported.push(errorCode(error.cause));
  const timesReported = (): number => reported.filter((code) => code === 'DATABASE_REPLACED').length;

  beforeAll(async () => {
    server = await isolated(dialect);
    if (dialect === 'postgres') {
      const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {});
      [db, end] = [pgDatabase(pool), () => pool.end()];
      await migrate(db, queueSchema);
    } else {
      const pool = createPool({ uri: server.url });
      [db, end] = [mysqlDatabase(pool), () => pool.end()];
    }
    await migrate(db, outboxSchema);
    await migrate(db, inboxSchema);
    await db.query('create table invoice (n serial, id varchar(20))');
  });
  afterAll(async () => {
    await end();
    await server.stop();
  });
  const forgetEffects = async (): Promise<void> => {
    for (const table of ['invoice', 'inbox_seen']) await db.query(`delete from ${table}`);
  };
  beforeEach(async () => {
    reported = [];
    await forgetEffects();
  });

  async function failOver(): Promise<void> {
    await forgetEffects();
    if (dialect === 'postgres') await server.restart();
    else await db.query(`set global server_id = ${++serverId + 100}`);
    await vi.waitFor(() => db.query('select 1'), WAIT);
  }
  const book = (id: string, on: Pick<typeof db, 'query'> = db): Promise<unknown> =>
    on.query(`insert into invoice (id) values ('${id}')`);
  const invoices = async (): Promise<unknown[]> =>
    (await db.query('select id from invoice order by n')).rows.map((row) => row['id']);
  const publish = (...ids: string[]): Promise<unknown> =>
    db.transaction((tx) =>
      outbox.publish(
        tx,
        ids.map((id) => ({ id, topic: 'placed', key: 'k', payload: 0 })),
      ),
    );
  /** A handler that fails the database over once, after the effect of its first message. */
  function failingOver(effect: (message: InboxMessage) => Promise<unknown>) {
    let isFirst = true;
    return async (message: InboxMessage): Promise<void> => {
      await effect(message);
      if (!isFirst) return;
      isFirst = false;
      await failOver();
    };
  }

  it('the relay handles a message again whose effect is lost, and says so once', async () => {
    await publish('a');
    const placed = failingOver(({ id }) => book(id));
    await using relay = createRelay({ db, leaseMs: LONG_LEASE_MS, onError, publish: { placed } });
    await relay.start();
    await vi.waitFor(async () => {
      expect((await outbox.status(db)).pending).toBe(0);
    }, WAIT);
    expect(await invoices()).toEqual(['a']);
    expect(timesReported()).toBe(1);
  });

  if (dialect === 'postgres')
    it.each(['takes it soon', 'frees it when it closes'])(
      'the relay that cannot take a partition again because its row is locked %s',
      async (ending) => {
        await publish('a');
        const [{ partition }] = (await db.query('select partition from outbox_message')).rows as [
          { partition: number },
        ];
        const [locked, unlock] = [deferred(), deferred()];
        let lock: Promise<void> | undefined;
        const handle = failingOver(({ id }) => book(id));
        const placed = async (message: InboxMessage): Promise<void> => {
          await handle(message);
          lock ??= db.transaction(async (tx) => {
            await tx.query(`select from outbox_partition where partition = ${partition} for key share`);
            locked.resolve();
            await unlock.promise;
          });
          await locked.promise;
        };
        const options = { db, leaseMs: LONG_LEASE_MS, onError, publish: { placed } };
        await using relay = createRelay(options);
        await relay.start();
        try {
          await vi.waitFor(() => {
            expect(relay.status().partitions).not.toEqual([]);
            expect(relay.status().partitions).not.toContain(partition);
          }, WAIT);
          if (ending !== 'takes it soon') await relay.close();
        } finally {
          unlock.resolve();
        }
        await lock;
        await using next = createRelay(options);
        if (ending !== 'takes it soon') await next.start();
        await vi.waitFor(async () => {
          expect((await outbox.status(db)).pending).toBe(0);
        }, WAIT);
        expect(await invoices()).toEqual(['a']);
      },
    );

  const batchInbox = createBatchInbox({ consumer: 'billing' });
  it.each([
    ['inbox', (message: InboxMessage) => inbox.transaction(db, message, (tx) => book(message.id, tx))],
    [
      'batch inbox',
      (message: InboxMessage) => batchInbox.transaction(db, [message], (tx) => book(message.id, tx)),
    ],
  ])('the %s refuses a message that would overtake a lost effect, at no attempt', async (_name, effect) => {
    await publish('a', 'b');
    const handle = failingOver(effect);
    // One call, so that no acknowledgement notices the change before the inbox does.
    const both = async (messages: readonly InboxMessage[]): Promise<'published'[]> => {
      for (const message of messages) await handle(message);
      return messages.map(() => 'published');
    };
    await using relay = createRelay({ db, leaseMs: LONG_LEASE_MS, maxAttempts: 1, onError, publish: both });
    await relay.start();
    await vi.waitFor(async () => {
      expect(await outbox.status(db)).toMatchObject({ pending: 0, dead: 0 });
    }, WAIT);
    expect(await invoices()).toEqual(['a', 'b']);
  });

  it('an inbox on another server is not taken for one that has failed over', async () => {
    await db.query(dialect === 'mysql' ? 'set global server_id = 99' : 'select 1');
    await using other = await outboxDatabaseOn(dialect);
    await publish('a', 'b');
    const outcomes: string[] = [];
    const placed = async (message: InboxMessage): Promise<void> => {
      for (let copy = 0; copy < 2; copy++)
        outcomes.push((await inbox.transaction(other.db, message, () => 1)).outcome);
    };
    await using relay = createRelay({ db, onError, publish: { placed } });
    await relay.drain();
    expect([outcomes, reported]).toEqual([['executed', 'duplicate', 'executed', 'duplicate'], []]);
  });

  if (dialect === 'postgres')
    it.each([{ orderBy: 'none' }, { partitioned: true }] as const)(
      'a group with %o gets a message again whose effect is lost',
      async (options) => {
        await using broker = postgresBroker(db as SqlDatabase, { onError, leaseMs: LONG_LEASE_MS });
        const ended = new Collector<string>();
        const handle = failingOver(({ id }) => book(id));
        const group = Object.keys(options).join();
        await broker.subscribe(
          [group],
          group,
          async (message) => {
            await handle(message);
            ended.add(message.id);
          },
          options,
        );
        const message = { id: 'a', topic: group, key: 'k', payload: 0, headers: {}, createdAt: 0 };
        await broker.publish(
          [{ ...message, attempts: 0, partition: 0, seq: 1 }],
          new AbortController().signal,
        );
        await ended.count(2);
        await vi.waitFor(async () => {
          expect(await broker.group(group).lag([group])).toBe(0);
        }, WAIT);
        expect(await invoices()).toEqual(['a']);
        expect(timesReported()).toBe(1);
      },
    );
});
