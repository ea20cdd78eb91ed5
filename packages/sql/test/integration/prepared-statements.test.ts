import { unprepared } from '@quorate/sql/internal';
import { mysqlDatabase, mysqlTransaction } from '@quorate/sql/mysql2';
import { service } from '@quorate/testing';
import mysql from 'mysql2/promise';
import { expect, it, onTestFinished } from 'vitest';

async function connect() {
  const connection = await mysql.createConnection(await service('mysql'));
  onTestFinished(() => {
    connection.destroy();
  });
  const count = async (name: string) => {
    const [rows] = await connection.query<mysql.RowDataPacket[]>(
      `show session status like 'Com_stmt_${name}'`,
    );
    return Number(rows[0]?.['Value']);
  };
  // MySQL prepares a statement again when a parameter has another type than it expected, and counts that too.
  const prepared = async () => (await count('prepare')) - (await count('reprepare'));
  return { connection, prepared, open: async () => (await prepared()) - (await count('close')) };
}

it('keeps 64 statements on a connection, among them those that are in use, and leaves the driver its own', async () => {
  const { connection, prepared, open } = await connect();
  const db = mysqlDatabase(connection);
  await connection.execute('select ? as own', [1]);
  for (let n = 0; n < 300; n++) {
    expect((await db.query(`select ? + ${n} as sum`, [1])).rows).toEqual([{ sum: n + 1 }]);
    await db.query('select ? as frequent', [n]);
  }
  await connection.execute('select ? as own', [1]);
  expect(await open()).toBe(64 + 1);
  expect(await prepared()).toBe(300 + 2);
});

it('also closes statements that were sent together, or that failed', async () => {
  const { connection, open } = await connect();
  await connection.beginTransaction();
  const tx = mysqlTransaction(connection);
  await Promise.all(Array.from({ length: 200 }, (_, n) => tx.query(`select ? + ${n}`, [1])));
  for (let n = 0; n < 100; n++)
    await expect(tx.query(`select (select ? union all select ${n})`, [1])).rejects.toThrow('more than 1 row');
  expect(await open()).toBe(64);
});

it.each(['', 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES'])(
  'text stays text in an unprepared statement, with sql_mode "%s"',
  async (mode) => {
    const { connection, prepared } = await connect();
    await connection.query(`set sql_mode = '${mode}'`);
    const db = unprepared(mysqlDatabase(connection));
    for (const value of ['', `'); -- "\\`, '? $& \0', 'Zoë 🦊', Buffer.from([0, 39, 255]), -7, null])
      expect((await db.query('select ? as value, ? as next', [value, 1])).rows).toEqual([{ value, next: 1 }]);
    await expect(db.query('select ?', [{}])).rejects.toMatchObject({ code: 'INVALID_OPTION' });
    expect(await prepared()).toBe(0);
  },
);
