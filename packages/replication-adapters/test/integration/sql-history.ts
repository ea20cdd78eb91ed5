import type { ReplicaStore } from '@quorate/replication-adapters';
import type { StoreConformanceOptions } from '@quorate/replication-adapters/conformance';
import { sqlStore } from '@quorate/replication-adapters/sql';
import type { Dialect, SqlDatabase } from '@quorate/sql';

/** Stores in one database for the conformance kit. A snapshot is a copy of the rows under another name. */
export function storesIn(db: SqlDatabase<Dialect>): Omit<StoreConformanceOptions, 'name' | 'runner'> {
  const names = new Map<ReplicaStore, string>();
  let count = 0;
  const open = async (name = `node-${String(++count)}`) => {
    const store = await sqlStore(db, { name });
    names.set(store, name);
    return store;
  };
  const tables = {
    quorate_replica: 'epoch, last_seq, notes',
    quorate_entry: `seq, epoch, at_ms, hash, ${db.dialect === 'postgres' ? 'key' : 'entry_key'}, value`,
  };
  const copy = async (from = '', to = '') => {
    for (const [table, columns] of Object.entries(tables))
      await db.query(
        `insert into ${table} (name, ${columns}) select '${to}', ${columns} from ${table} where name = '${from}'`,
      );
  };
  return {
    setup: () => open(),
    reopen: (store) => open(names.get(store)),
    history: {
      async empty(store) {
        for (const table of Object.keys(tables))
          await db.query(`delete from ${table} where name = '${String(names.get(store))}'`);
      },
      async snapshot(store) {
        const name = `snapshot-${String(++count)}`;
        await copy(names.get(store), name);
        return (into) => copy(name, names.get(into));
      },
    },
  };
}
