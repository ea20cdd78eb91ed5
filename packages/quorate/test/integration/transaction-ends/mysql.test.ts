// @tier slow
import { freshDatabase } from '@quorate/testing';
import { afterAll, expect, test } from 'vitest';
import { mysqlClients } from './clients.js';
import { testTransactionEnds } from './kit.js';

const database = await freshDatabase('mysql');
afterAll(() => database.drop());
const clients = await mysqlClients(database.url);
await testTransactionEnds(clients);

test('the statements of a connection that a rollback gives up do not wait for ever', async () => {
  let ended: Promise<unknown[]> | undefined;
  const failing = clients.db.transaction((tx) => {
    ended = Promise.allSettled([tx.query('select sleep(3600)'), tx.query('select 1')]);
    throw new Error('sold out');
  });
  await expect(failing).rejects.toThrow('sold out');
  expect((await ended)?.[1]).toMatchObject({ status: 'rejected' });
});
