// The transactions of Prisma 8, which returns every value as text: the kit, events, inboxes and tasks.
import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import postgres from '@prisma/orm-postgres/runtime';
import { createInbox, createOutbox, inboxSchema, outboxSchema } from '@quorate/outbox';
import { migrate } from '@quorate/sql';
import { transactionConformance } from '@quorate/sql/conformance';
import { pgDatabase } from '@quorate/sql/pg';
import { prismaOn, prismaTransaction } from '@quorate/sql/prisma';
import { createCoordinator, defineTask, taskClient, tccSagaSchema } from '@quorate/tcc-saga';
import pg from 'pg';

const url = process.env.DATABASE_URL;
assert.ok(url, 'DATABASE_URL is not set');
const pool = new pg.Pool({ connectionString: url });
const db = pgDatabase(pool);
for (const schema of [outboxSchema, inboxSchema, tccSagaSchema]) await migrate(db, schema);

const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver], models: {} });
const prisma = postgres({ contract, url });
const transaction = (work) => prisma.transaction((tx) => work(prismaTransaction(tx)));
const echo = defineTask('echo', (input) => input);
const coordinator = createCoordinator({ db, definitions: [echo] });
const tasks = taskClient(coordinator, echo);
const [outbox, inbox] = [createOutbox(), createInbox({ consumer: 'orders' })];
const VALUE = { text: `it's "ü" \\ $1 ?`, list: [1, false, null] };

describe('Prisma 8', () => {
  after(async () => {
    await coordinator.close();
    await Promise.all([prisma.close(), pool.end()]);
  });

  transactionConformance({ name: 'Prisma 8', runner: { describe, it }, open: () => db, transaction });

  it('commits a mark, an event and a task together, or none of them', async () => {
    const place = (tx) =>
      inbox.once(tx, 'request', async () => {
        await outbox.publish(tx, { topic: 'placed', payload: VALUE });
        await tasks.begin({ id: 'order', input: VALUE, tx });
        return VALUE;
      });
    const undone = (tx) => place(prismaTransaction(tx)).then(() => assert.fail('undo'));
    await assert.rejects(prisma.transaction(undone), /undo/);
    await prisma.transaction((outer) => assert.rejects(outer.transaction(undone), /undo/));
    assert.equal(await tasks.read('order'), undefined);
    for (const outcome of ['executed', 'duplicate'])
      assert.deepEqual(await transaction(place), { outcome, result: VALUE });
    assert.equal((await outbox.status(db)).pending, 1);
    await coordinator.drain();
    assert.deepEqual(await tasks.result('order'), VALUE);
  });

  it('begins, cancels, removes and deletes tasks', () =>
    transaction(async (tx) => {
      await tasks.begin({ id: 'a', input: 1, tx });
      const items = ['a', VALUE.text].map((id) => ({ id, input: 1 }));
      const [old, fresh] = await tasks.beginMany(items, { tx });
      assert.deepEqual([old.created, fresh.created], [false, true]);
      assert.equal(await tasks.remove(VALUE.text, { tx }), 'removed');
      await tasks.cancel('a', { tx });
      assert.equal(await tasks.delete({ ids: ['a'] }, { tx }), 1);
    }));

  it('returns rows as text, as the manual says', async () => {
    const { rows } = await transaction((tx) => tx.query('select 42 as n, false as paid'));
    assert.deepEqual(rows, [{ n: '42', paid: 'f' }]);
  });

  it('refuses the client, a transaction that has ended or is not wrapped, and prismaOn', async () => {
    const publish = (tx) => outbox.publish(tx, { topic: 'refused', payload: 1 });
    assert.throws(() => prismaTransaction(prisma), /Prisma 8 on PostgreSQL/);
    await assert.rejects(publish(await transaction(async (tx) => tx)), /transaction/i);
    await assert.rejects(prisma.transaction(publish), /prismaTransaction/);
    await assert.rejects(
      db.transaction((tx) => prismaOn(tx, prisma, assert.fail)),
      /a client of Prisma 7/,
    );
  });
});
