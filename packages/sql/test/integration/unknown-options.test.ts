import { createDatabase } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { expect, it } from 'vitest';

it.for(['Pool', 'Client'] as const)(
  'a call on a %s rejects an unknown option, and runs nothing',
  async (kind) => {
    await using fresh = await freshDatabase('postgres');
    const client = new pg[kind]({ connectionString: fresh.url });
    if (client instanceof pg.Client) await client.connect();
    try {
      const db = pgDatabase(client);
      const create = 'create table made (id int)';
      await expect(db.query(create, [], { timeout: 1 } as never)).rejects.toThrow('did you mean timeoutMs?');
      for (const call of [
        () => db.transaction((tx) => tx.query(create), { isolationLevel: 'serializable' } as never),
        () => db.transaction((tx) => tx.query(create), { retry: { attempts: 1 } } as never),
        () => db.session((one) => one.query(create), { timeoutMs: 1 } as never),
      ])
        await expect(call()).rejects.toThrow('there is no such option');
      // It would fail if the table were there.
      await db.query(create, [], { timeout: undefined } as never);
    } finally {
      await client.end();
    }
  },
);

it('the database of an adapter refuses an unknown option', () => {
  expect(() => createDatabase({} as never, { shema: 'billing' } as never)).toThrow('did you mean schema?');
});
