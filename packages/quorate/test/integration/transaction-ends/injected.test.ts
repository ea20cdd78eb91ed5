// @tier slow
// One proxy stands for the transaction of the present request, as with `@InjectTransaction()` of nestjs-cls.
import { AsyncLocalStorage } from 'node:async_hooks';
import { deferred } from '@quorate/runtime';
import { createInbox } from 'quorate/outbox';
import type { SqlTransaction } from 'quorate/sql';
import { describe, expect, test } from 'vitest';
import { named } from './calls.js';
import { type HandleClient, mysqlShop, postgresShop, publish } from './handles.js';

const SOLD_OUT = new Error('sold out');

function injected({ wrap, transaction }: HandleClient, binds = true) {
  const storage = new AsyncLocalStorage<object>();
  const present = () => storage.getStore() ?? {};
  const proxy = new Proxy(() => undefined, {
    get(_, name) {
      const member: unknown = Reflect.get(present(), name);
      return binds && typeof member === 'function' ? (member.bind(present()) as unknown) : member;
    },
    has: (_, name) => name in present(),
    getPrototypeOf: () => Reflect.getPrototypeOf(present()),
    getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(present(), name),
  });
  return (work: (tx: SqlTransaction, real: object) => Promise<unknown>) =>
    transaction((handle) => storage.run(handle, () => work(wrap(proxy), handle))).catch((error: unknown) => {
      if (error !== SOLD_OUT) throw error;
    });
}

describe.each(Object.entries({ PostgreSQL: await postgresShop(), MySQL: await mysqlShop() }))(
  'on %s',
  (_, { clients, takeTopics }) => {
    describe.each(Object.entries(clients))('%s behind a proxy', (_, client) => {
      test('stores the events of exactly those requests that commit', async () => {
        const request = injected(client);
        const serve = async (lane: number) => {
          for (let round = 0; round < 4; round++)
            await request(async (tx) => {
              await publish(tx, round === lane ? 'undone' : 'kept');
              if (round === lane) throw SOLD_OUT;
            });
        };
        await Promise.all([0, 1, 2].map(serve));
        expect(await takeTopics()).toEqual(Array(9).fill('kept'));
      });

      test('a rollback undoes a call that is still running', async () => {
        let published: Promise<unknown> | undefined;
        await injected(client)((tx) =>
          Promise.all([(published = publish(tx, 'undone')), Promise.reject(SOLD_OUT)]),
        );
        await Promise.allSettled([published]);
        expect(await takeTopics()).toEqual([]);
      });
    });

    test.each([
      ['Kysely', true],
      ['Knex', true],
      ['Knex', false],
    ])('with %s, an open inbox outlives the rollback of another request (bound: %s)', async (name, binds) => {
      const request = injected(named(clients, name), binds);
      const inbox = createInbox({ consumer: `${name}-${String(binds)}` });
      const [opened, undone] = [deferred(), deferred()];
      const good = request((tx) =>
        inbox.once(tx, 'good', async () => {
          opened.resolve();
          await undone.promise;
          await publish(tx, 'kept');
        }),
      );
      await opened.promise;
      const bad = request(async (tx) => {
        await inbox.once(tx, 'bad', () => publish(tx, 'undone'));
        throw SOLD_OUT;
      });
      await Promise.all([good, bad.finally(() => undone.resolve())]);
      expect(await takeTopics()).toEqual(['kept']);
    });

    test.each(['Kysely', 'Knex'])(
      'with %s, the proxy and the real transaction share their savepoints',
      async (name) => {
        const client = named(clients, name);
        await injected(client)((tx, real) =>
          Promise.all([
            tx.savepoint(() => client.wrap(real).savepoint((inner) => publish(inner, 'kept'))),
            expect(client.wrap(real).query('select 1')).rejects.toThrow('SAVEPOINT_BUSY'),
          ]),
        );
        expect(await takeTopics()).toEqual(['kept']);
      },
    );

    test.each(['Knex', 'Drizzle'])(
      'with %s, a wrapper follows the proxy, and that of the real transaction does not',
      async (name) => {
        const client = named(clients, name);
        const request = injected(client);
        await request((outer, real) =>
          request(async () => {
            await publish(outer, 'undone');
            await publish(client.wrap(real), 'kept');
            throw SOLD_OUT;
          }),
        );
        expect(await takeTopics()).toEqual(['kept']);
      },
    );
  },
);
