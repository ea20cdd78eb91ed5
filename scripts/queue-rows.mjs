// Counts the rows that one call of `q.queues()` reads, as the server counts them, with few and with many waiting events and tasks.
//
//   node --conditions=@quorate/source --import tsx scripts/queue-rows.mjs postgres|mysql|mongodb [SIZE…]
import { isolated } from '@quorate/testing';
import { MongoClient } from 'mongodb';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { defineTask, quorate } from 'quorate';
import { mongoDatabase } from 'quorate/mongodb';

const [kind = 'postgres', ...given] = process.argv.slice(2);
const sizes = given.length > 0 ? given.map(Number) : [10_000, 1_000_000];

/** The statements that add copies of the first thumbnail and the first task, numbered by the column `n` of `numbers`. */
function copies(numbers, quote, id, sagaColumns) {
  const [partition, key] = ['partition', 'key'].map(quote);
  return [
    `insert into outbox_message (${partition}, key_hash, id, topic, ${key}, payload, headers, created_at)
     select n % 16, n, ${id}, topic, ${id}, payload, headers, created_at
     from (select * from outbox_message where topic = 'thumbnail' limit 1) as one, ${numbers}`,
    `insert into saga_instance (id, ${sagaColumns}) select ${id}, ${sagaColumns}
     from (select * from saga_instance where id = 'first') as one, ${numbers}`,
  ];
}

const COMMON = 'definition, version, shape, status, input, state, fence, attempts, mail';
const SERVERS = {
  postgres(url) {
    const db = new pg.Pool({ connectionString: url, max: 1 });
    return {
      db,
      close: () => db.end(),
      async fill(from, to) {
        const numbers = `generate_series(${from}, ${to - 1}) as n`;
        for (const text of copies(numbers, String, 'n::text', `${COMMON}, deadline_ms, next_run_at`))
          await db.query(text);
        await db.query('analyze');
      },
      async rowsRead() {
        await db.query('select pg_stat_force_next_flush()');
        const { rows } = await db.query(
          `select (select sum(seq_tup_read) from pg_stat_user_tables) + (select sum(idx_tup_read) from pg_stat_user_indexes) as n`,
        );
        return Number(rows[0].n);
      },
    };
  },
  mysql(url) {
    const db = createPool({ uri: url });
    return {
      db,
      close: () => db.end(),
      async fill(from, to) {
        // A table of MariaDB's engine for sequences.
        const numbers = `(select seq as n from seq_${from}_to_${to - 1}) as numbers`;
        for (const text of copies(
          numbers,
          (name) => `\`${name}\``,
          'n',
          `${COMMON}, limit_ms, next_run_ms, created_ms`,
        ))
          await db.query(text);
        await db.query('analyze table outbox_message, saga_instance');
      },
      async rowsRead() {
        await db.query('set global userstat = 1');
        const [rows] = await db.query(
          'select coalesce(sum(rows_read), 0) as n from information_schema.table_statistics',
        );
        return Number(rows[0].n);
      },
    };
  },
  mongodb(url) {
    const client = new MongoClient(url);
    const own = client.db('shop');
    return {
      db: mongoDatabase(own, { timeoutMs: 60_000 }),
      close: () => client.close(),
      async fill(from, to) {
        const event = await own.collection('quorate_outbox').findOne({ topic: 'thumbnail' });
        const task = await own.collection('quorate_saga').findOne({ _id: 'first' });
        for (let at = from; at < to; at += 10_000) {
          const ids = Array.from({ length: Math.min(10_000, to - at) }, (_, n) => String(at + n));
          const events = ids.map((id) => ({
            ...event,
            _id: id,
            id,
            key: id,
            line: `thumbnail\u0001${id}`,
            partition: id % 16,
          }));
          await own.collection('quorate_outbox').insertMany(events);
          await own.collection('quorate_saga').insertMany(ids.map((id) => ({ ...task, _id: id, saga: id })));
        }
      },
      rowsRead: async () => Number((await own.admin().serverStatus()).metrics.queryExecutor.scanned),
    };
  },
};

const server = await isolated(kind);
const { db, fill, rowsRead, close } = SERVERS[kind](server.url);
try {
  const [resize, report] = ['resize', 'report'].map((name) => defineTask(name, () => undefined));
  const q = await quorate({ db, sagas: [resize, report], start: false });
  const publish = (topic, length) =>
    q.db.transaction((tx) =>
      q.outbox.publish(
        tx,
        Array.from({ length }, (_, payload) => ({ topic, payload })),
      ),
    );
  await publish('thumbnail', 1);
  await q.coordinator.begin(resize, { id: 'first', input: null });
  await publish('mail', 40);
  await q.coordinator.begin(report, { input: null });
  let size = 1;
  for (const next of sizes) {
    await fill(size, (size = next));
    const before = await rowsRead();
    const rows = await q.queues();
    const ready = rows.map(({ name, counts, atLeast }) => `${name} ${counts.ready}${atLeast ? '+' : ''}`);
    console.log(
      `${kind}, ${size} events and ${size} tasks: ${(await rowsRead()) - before} rows read (${ready.join(', ')})`,
    );
  }
  await q.close();
} finally {
  await close();
  await server.stop();
}
