// Our follower. A message with an order starts a sync, and any other closes it. The process reports each batch that it has stored.
import { on } from 'node:events';
import { migrate } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { mysqlTablesSource, sqlTables, startSync, syncSchema } from '@quorate/table-sync';
import { endWithParent } from '@quorate/testing/child';
import { createConnection, createPool } from 'mysql2/promise';
import pg from 'pg';

export interface Order {
  readonly from: string;
  readonly to: string;
  readonly tables: readonly string[];
}

function open(url: string) {
  if (url.startsWith('mysql:')) {
    const pool = createPool(url);
    return { pool, db: mysqlDatabase(pool) };
  }
  const pool = new pg.Pool({ connectionString: url });
  return { pool, db: pgDatabase(pool) };
}

endWithParent();
const messages = on(process, 'message');
const onError = console.error;
for (;;) {
  process.send?.('stopped');
  const [{ from, to, tables }] = (await messages.next()).value as [Order];
  const { pool, db } = open(to);
  await migrate(db, syncSchema);
  const sync = startSync({
    name: 'bench',
    from: mysqlTablesSource({ connect: () => createConnection(from), tables, onError }),
    to: sqlTables({ db }),
    onProgress: ({ received }) => process.send?.(received),
    onError,
  });
  await messages.next();
  await sync.close();
  await pool.end();
}
