import { createInbox, type Message } from '@quorate/outbox';
import { postgresDatabase, postgresTransaction } from '@quorate/sql/postgres';
import postgres from 'postgres';
import { expect, it } from 'vitest';
import { useRelays } from './relay-fixture.js';
import { Collector } from './support.js';

const fixture = useRelays();
const { outbox, relay, cleanup } = fixture;

it('payloads, headers and results are the same through the driver postgres, which encodes JSON by itself', async () => {
  const sql = postgres(fixture.database.url, { onnotice: () => undefined });
  cleanup(() => sql.end());
  const message = {
    topic: 't',
    key: 'k',
    payload: { item: 'it’s $1', list: [1, null] },
    headers: { trace: 'x' },
  };
  const inbox = createInbox({ consumer: 'c' });
  const take = () => sql.begin((trx) => inbox.once(postgresTransaction(trx), 'm', () => ({ mail: 17 })));
  await sql.begin((trx) => outbox.publish(postgresTransaction(trx), message));
  expect(await take()).toEqual({ outcome: 'executed', result: { mail: 17 } });
  expect(await take()).toEqual({ outcome: 'duplicate', result: { mail: 17 } });
  const arrived = new Collector<Message>();
  const one = relay({
    db: postgresDatabase(sql),
    publish: {
      t: (given) => {
        arrived.add(given);
      },
    },
  } as Parameters<typeof relay>[0]);
  await one.start();
  await arrived.count(1);
  expect(arrived.items[0]).toMatchObject(message);
});
