// A statement that waits in a queue of ours is sent with its values as they were at the call.
import { mysqlDatabase, mysqlPoolOn } from '@quorate/sql/mysql2';
import { pgDatabase, pgPoolOn } from '@quorate/sql/pg';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { freshDatabase } from '@quorate/testing';
import Database from 'better-sqlite3';
import { createPool } from 'mysql2/promise';
import { Client, Pool } from 'pg';
import { afterAll, describe, expect, it } from 'vitest';

const [onPostgres, onMysql] = [await freshDatabase('postgres'), await freshDatabase('mysql')];
const pgPool = new Pool({ connectionString: onPostgres.url });
const pgClient = new Client({ connectionString: onPostgres.url });
await pgClient.connect();
const mysqlPool = createPool({ uri: onMysql.url, timezone: 'Z' });
const [pg, mysql] = [pgDatabase(pgPool), mysqlDatabase(mysqlPool)];

afterAll(async () => {
  await Promise.all([pgPool.end(), pgClient.end(), mysqlPool.end()]);
  await Promise.all([onPostgres.drop(), onMysql.drop()]);
});

class Money {
  #cents = 1;
  raise() {
    this.#cents++;
  }
  toJSON() {
    return { cents: this.#cents };
  }
  toString() {
    return `${String(this.#cents)} cents`;
  }
}

const changing = <T>(value: T, change: (value: T) => unknown) => ({ value, change: () => change(value) });
const BYTES = { bytes: () => changing(Buffer.from('first'), (bytes) => bytes.write('later')) };
const DATA = {
  ...BYTES,
  date: () => changing(new Date('2027-03-01T12:00:00Z'), (date) => date.setUTCFullYear(2030)),
  list: () => changing(['first'], (list) => list.fill('later')),
};
const DOCUMENTS = { ...DATA, object: () => changing({ lines: [{ n: 1 }] }, ({ lines }) => lines[0].n++) };
const INSTANCE = { instance: () => changing(new Money(), (money) => money.raise()) };
const ALL = {
  ...DOCUMENTS,
  ...INSTANCE,
  nested: () => changing({ total: new Money() }, ({ total }) => total.raise()),
};

const [PG, MYSQL] = ['select $1::text as sent', 'select cast(? as char) as sent'];
/** Runs `work` with a function that sends a statement, and with one that makes the next statement wait. */
const inTransaction = (db, sender) => (work) =>
  db.transaction((tx) => work(sender(tx), () => tx.query('select 1')));
const alone = (send) => (work) => work(send, () => undefined);

describe.each([
  ['a transaction of pg', ALL, inTransaction(pg, (tx) => (values) => tx.query(PG, values))],
  ['a transaction of mysql2', ALL, inTransaction(mysql, (tx) => (values) => tx.query(MYSQL, values))],
  ['pgPoolOn', ALL, inTransaction(pg, (tx) => (values) => pgPoolOn(tx).query(PG, values))],
  [
    'pgPoolOn with options',
    ALL,
    inTransaction(pg, (tx) => (values) => pgPoolOn(tx).query({ text: PG, values })),
  ],
  [
    'query of mysqlPoolOn',
    { ...DATA, ...INSTANCE },
    inTransaction(mysql, (tx) => (values) => mysqlPoolOn(tx).query(MYSQL, values)),
  ],
  [
    'execute of mysqlPoolOn',
    ALL,
    inTransaction(mysql, (tx) => (values) => mysqlPoolOn(tx).execute({ sql: MYSQL, values })),
  ],
  ['a pool of pg', DOCUMENTS, alone((values) => pg.query(PG, values, { timeoutMs: 60_000 }))],
  ['a pool of mysql2', DOCUMENTS, alone((values) => mysql.query(MYSQL, values))],
  ['a single connection', DOCUMENTS, alone((values) => pgDatabase(pgClient).query(PG, values))],
  [
    'a transaction of SQLite',
    BYTES,
    inTransaction(
      sqliteDatabase(new Database(':memory:')),
      (tx) => (values) => tx.query('select cast(? as text) as sent', values),
    ),
  ],
])('%s', (_, kinds, open) => {
  const sentIn = (answer) => (answer.rows ?? answer[0])[0].sent;

  it.each(Object.keys(kinds))('sends a value as it was: %s', (kind) =>
    open(async (send, occupy) => {
      const expected = sentIn(await send([kinds[kind]().value]));
      const { value, change } = kinds[kind]();
      const values = [value];
      const answers = Promise.all([occupy(), send(values)]);
      change();
      values[0] = 'another';
      expect(sentIn((await answers)[1])).toEqual(expected);
    }),
  );
});

it('mysqlPoolOn stores each batch, row and fragment of a caller that uses them again', async () => {
  await mysql.query('create table note (at serial, text varchar(20))');
  await mysql.transaction(async (tx) => {
    const [pool, batch, row] = [mysqlPoolOn(tx), [], { text: '' }];
    const fragment = { toSqlString: () => `upper('${row.text}')` };
    const sent = ['a', 'b'].flatMap((text) => {
      batch.splice(0, 1, [text]);
      row.text = text;
      return [
        pool.query('insert into note (text) values ?', [batch]),
        pool.query('insert into note set ?', row),
        pool.query({ sql: 'insert into note (text) values (:text)', namedPlaceholders: true }, row),
        pool.query('insert into note (text) values (?)', [fragment]),
      ];
    });
    await Promise.all(sent);
  });
  const { rows } = await mysql.query('select text from note order by at');
  expect(rows.map(({ text }) => text).join('')).toBe('aaaAbbbB');
});

it('leaves toPostgres and a value that contains itself to the driver', async () => {
  const circle = { list: [] };
  circle.list.push(circle);
  const point = { toPostgres: (prepare) => prepare([1, 2]) };
  const send = (value) => pg.transaction((tx) => Promise.all([tx.query('select 1'), tx.query(PG, [value])]));
  expect((await send(point))[1].rows).toEqual([{ sent: '{"1","2"}' }]);
  await expect(send(circle)).rejects.toThrow(/circular/);
});

const sentBehindAnother = async (value: unknown) =>
  (await pg.transaction((tx) => Promise.all([tx.query('select 1'), tx.query(PG, [value])])))[1].rows;

it('sends subclasses of bytes, dates and arrays as the driver would', async () => {
  class Hex extends Uint8Array {
    toJSON = () => Buffer.from(this).toString('hex');
  }
  class Tags extends Array {
    constructor(...tags: string[]) {
      super();
      this.push(...tags);
    }
  }
  const day = Object.assign(new Date(0), { toJSON: () => '1970-01-01' });
  const value = { hex: new Hex([1, 255]), day, tags: new Tags() };
  const expected = [{ sent: '{"hex":"01ff","day":"1970-01-01","tags":[]}' }];
  expect([(await pg.query(PG, [value])).rows, await sentBehindAnother(value)]).toEqual([expected, expected]);
});

it('reads each of the entities that refer to each other once', async () => {
  let reads = 0;
  class Entity {
    related: Entity[] = [];
    toJSON() {
      reads++;
      return 'entity';
    }
  }
  const entities = Array.from({ length: 7 }, () => new Entity());
  for (const entity of entities) entity.related = [...entities];
  expect(await sentBehindAnother(entities[0])).toEqual([{ sent: '"entity"' }]);
  expect(reads).toBeLessThanOrEqual(entities.length);
});
