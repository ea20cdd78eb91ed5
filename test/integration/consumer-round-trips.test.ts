// Round trips of one message or call whose work is one insert, counted where the driver writes to the server.
import { createServer, connect, type AddressInfo } from 'node:net';
import { once } from 'node:events';
import { createInbox, inboxSchema } from '@quorate/outbox-and-event-sync';
import { type Dialect, migrate, type SqlTransaction } from '@quorate/sql';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { barrierSchema, participant } from '@quorate/tcc-saga';
import { freshDatabase } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';

/** A relay that counts how often the server begins to answer. */
async function countingRelay(target: URL) {
  const count = { trips: 0 };
  const server = createServer((near) => {
    const far = connect(Number(target.port), target.hostname);
    let isAsked = false;
    near.on('data', () => (isAsked = true)).on('error', () => far.destroy());
    far.on('error', () => near.destroy());
    far.on('data', () => {
      if (isAsked) count.trips++;
      isAsked = false;
    });
    near.pipe(far).pipe(near);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = new URL(target);
  url.port = String((server.address() as AddressInfo).port);
  return { url: url.href, count, close: () => server.close() };
}

it.each([
  ['postgres', { bare: 3, once: [7, 6], own: [5, 4], participant: [5, 4] }],
  // The limit for a process that vanishes costs MySQL two more. The caller does not wait for the second, which resets it.
  ['mysql', { bare: 3, once: [7, 6], own: [7, 6], participant: [7, 6] }],
] as const)('on %s, with a result and without', async (kind, expected) => {
  const fresh = await freshDatabase(kind);
  const relay = await countingRelay(new URL(fresh.url));
  const { database: db, close } = await openDatabase(relay.url, { connections: 1 });
  onTestFinished(async () => {
    await close();
    relay.close();
    await fresh.drop();
  });
  for (const schema of [inboxSchema, barrierSchema]) await migrate(db, schema);
  await db.query('create table effect (n int)');

  let ids = 0;
  const work = (tx: SqlTransaction<Dialect>, result: unknown) =>
    tx.query('insert into effect values (1)').then(() => result);
  const tripsOf = async (call: (id: string) => Promise<unknown>) => {
    // The first call may prepare statements.
    await call(`id-${++ids}`);
    relay.count.trips = 0;
    await call(`id-${++ids}`);
    return relay.count.trips;
  };
  const both = async (call: (id: string, result: unknown) => Promise<unknown>) => [
    await tripsOf((id) => call(id, new Date(0))),
    await tripsOf((id) => call(id, undefined)),
  ];
  const inbox = createInbox({ consumer: 'c' });
  const step = participant<unknown, unknown, Dialect>(db, { run: (tx, { input }) => work(tx, input) });
  expect({
    bare: await tripsOf(() => db.transaction((tx) => work(tx, 1))),
    once: await both((id, result) => db.transaction((tx) => inbox.once(tx, id, () => work(tx, result)))),
    own: await both((id, result) => inbox.transaction(db, id, (tx) => work(tx, result))),
    participant: await both((gid, input) => step({ gid, branch: 'b', op: 'run', input, outputs: {} })),
  }).toEqual(expected);
});
