// @tier slow
import { connect, createServer, type Socket } from 'node:net';
import { migrate } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { freshDatabase, isolated } from '@quorate/testing';
import { createPool, type Pool, type PoolOptions } from 'mysql2/promise';
import { afterAll, expect, test } from 'vitest';

const database = await freshDatabase('mysql');
const pools: Pool[] = [];
function open(options: PoolOptions = {}): Pool {
  const pool = createPool({ uri: database.url, connectionLimit: 2, ...options });
  pools.push(pool);
  return pool;
}
const db = mysqlDatabase(open());
await db.query('create table note (text varchar(9) primary key)');
afterAll(async () => {
  await Promise.all(pools.map((one) => one.end()));
  await database.drop();
});

test('a pool that gives rows as arrays migrates like any other', async () => {
  const arrays = mysqlDatabase(open({ rowsAsArray: true }));
  const migrations = [{ id: 1, name: 'table', sql: { mysql: 'create table arrays (n int)' } }];
  expect(await migrate(arrays, { name: 'arrays', migrations })).toEqual({ applied: [1] });
  expect(await migrate(arrays, { name: 'arrays', migrations })).toEqual({ applied: [] });
});

test('every statement is committed where the server does not do it by itself', async () => {
  const pool = open({ connectionLimit: 1 });
  await pool.query('set autocommit = 0');
  const manual = mysqlDatabase(pool);
  await manual.query(`insert into note values ('single')`);
  await manual.session((connection) => connection.query(`insert into note values ('session')`));
  expect((await db.query('select text from note order by text')).rows).toEqual([
    { text: 'session' },
    { text: 'single' },
  ]);
  expect((await pool.query('select @@autocommit as mode'))[0]).toEqual([{ mode: 0 }]);
});

test('an abort behind a balancer ends no session of another server', async () => {
  await using one = await isolated('mysql');
  await using two = await isolated('mysql');
  const [first, second] = [new URL(one.url), new URL(two.url)];
  const sockets = new Set<Socket>();
  let connections = 0;
  const balancer = createServer((client) => {
    const { hostname, port } = connections++ === 0 ? first : second;
    const server = connect(Number(port), hostname);
    for (const socket of [client, server]) {
      sockets.add(socket.on('error', () => undefined));
      socket.on('close', () => {
        client.destroy();
        server.destroy();
      });
    }
    client.pipe(server).pipe(client);
  }).listen(0, '127.0.0.1');
  await new Promise((resolve) => balancer.once('listening', resolve));
  const { port } = balancer.address() as { port: number };
  const balanced = new URL(one.url);
  balanced.hostname = '127.0.0.1';
  balanced.port = String(port);
  const pool = createPool({ uri: balanced.href, connectionLimit: 3 });

  const strangers: Pool[] = [];
  const abort = new AbortController();
  const work = mysqlDatabase(pool).transaction(
    async (tx) => {
      const { rows } = await tx.query<{ id: number }>('select connection_id() as id');
      const id = Number(rows[0]?.id);
      // Somebody else's session on the other server gets the same number.
      for (let theirs = 0; theirs < id;) {
        const stranger = createPool({ uri: two.url, connectionLimit: 1 });
        strangers.push(stranger);
        const [found] = await stranger.query('select connection_id() as id');
        theirs = Number((found as { id: number }[])[0]?.id);
      }
      const slept = tx.query('select sleep(60)');
      abort.abort(new Error('enough'));
      await slept;
    },
    { signal: abort.signal },
  );
  await expect(work).rejects.toThrow('enough');
  // The pool has looked at the other server by then, because its statements wait in line.
  await mysqlDatabase(pool).query('select 1');
  for (const stranger of strangers) {
    const [alive] = await stranger.query('show status like "Threads_connected"');
    expect(alive).toHaveLength(1);
  }
  await Promise.all(strangers.map((stranger) => stranger.end()));
  await pool.end();
  for (const socket of sockets) socket.destroy();
  balancer.close();
});
