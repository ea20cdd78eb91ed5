// The places in which a program runs: a store in memory in virtual time, or a database in real time.
import { type Runtime, sleep, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { type Dialect, inSchema, migrate, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { type MemoryStore, memoryStore, tccSagaSchema } from '@quorate/tcc-saga';

export interface World {
  readonly runtime: Runtime;
  /** The factor for all times of a program, and the time within which it is unknown which of two events came first. */
  readonly slowness: number;
  readonly marginMs: number;
  readonly db: SqlDatabase<Dialect> | MemoryStore;
  /** The database for one process. Nothing gets through once that has died. */
  readonly connect: (isAlive: () => boolean) => SqlDatabase<Dialect> | MemoryStore;
  readonly pass: (ms: number) => Promise<unknown>;
  /** Adds to the balance of an entry in a transaction, and reads all balances. */
  readonly post: (tx: SqlTransaction, entry: string, amount: number) => unknown;
  readonly balances: () => Promise<ReadonlyMap<string, number>>;
}

/** A server on which programs run side by side. */
export interface Lanes {
  /** Makes room for one program at a time. Returns the function that empties it for the next. */
  readonly add: (lane: number) => Promise<() => Promise<World>>;
  readonly close: () => Promise<unknown>;
}

export function simulatedWorld(seed: number): World {
  const runtime = createVirtualRuntime({ seed });
  const [db, balances] = [memoryStore({ runtime }), new Map<string, number>()];
  return {
    runtime,
    slowness: 1,
    marginMs: 1,
    db,
    connect: (isAlive) =>
      db.behind(async (_, access) => {
        await sleep(runtime, runtime.random() * 10);
        return isAlive() ? access() : new Promise<never>(() => undefined);
      }),
    pass: (ms) => runtime.advance(ms),
    post: (_, entry, amount) => balances.set(entry, (balances.get(entry) ?? 0) + amount),
    balances: () => Promise.resolve(balances),
  };
}

/** Creates tables for one program at a time. Returns the function that empties them for the next. */
export async function databaseLane(
  server: SqlDatabase<Dialect>,
  lane: number,
): Promise<() => Promise<World>> {
  const schema = `lane${String(lane)}`;
  const [db, postings] = [inSchema(server, schema), `postings${String(lane)}`];
  const sagas = `${schema}${db.dialect === 'postgres' ? '.' : '_'}saga_instance`;
  await migrate(db, tccSagaSchema);
  await db.query(`create table ${postings} (entry varchar(100), amount integer)`);
  const world: World = {
    runtime: systemRuntime,
    slowness: 4,
    marginMs: 100,
    db,
    connect: (isAlive) => inSchema(mortal(server, isAlive), schema),
    pass: (ms) => sleep(systemRuntime, ms),
    post: (tx, entry, amount) => tx.query(`insert into ${postings} values ('${entry}', ${String(amount)})`),
    async balances() {
      const text = `select entry, sum(amount) as total from ${postings} group by entry`;
      const { rows } = await db.query<{ entry: string; total: unknown }>(text);
      return new Map(rows.map(({ entry, total }) => [entry, Number(total)]));
    },
  };
  return async () => {
    for (const table of [sagas, postings]) await db.query(`delete from ${table}`);
    return world;
  };
}

/** After the death of its process it sends nothing, commits nothing, and passes on no answer. */
function mortal(db: SqlDatabase<Dialect>, isAlive: () => boolean): SqlDatabase<Dialect> {
  const whileAlive = async <T>(call: () => Promise<T>): Promise<T> => {
    const result = isAlive() ? await call() : undefined;
    if (!isAlive()) throw new Error('the process has died');
    return result as T;
  };
  return {
    dialect: db.dialect,
    query: (text, values, options) => whileAlive(() => db.query(text, values, options)),
    session: (work, options) => whileAlive(() => db.session(work, options)),
    transaction: (work, options) =>
      whileAlive(() => db.transaction((tx) => whileAlive(() => work(tx)), options)),
  };
}
