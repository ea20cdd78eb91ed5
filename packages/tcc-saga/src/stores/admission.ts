/**
 * Limits on the sagas that run at once, over all processes. A limited saga begins in a queue, which is a mark in its row.
 * Polls admit from it while there is room: keys take turns, and within a key the oldest goes first. A saga keeps its place until
 * it ends, so there is nothing to release.
 */
import type { Dialect, SqlConnection, SqlDatabase } from '@quorate/sql';
import { NOW_MS, textOf, withSchema, unprepared } from '@quorate/sql/internal';
import { ask } from './housekeeping.js';
import type { Limits } from './store.js';

/** A saga in the queue. */
interface Waiting {
  readonly id: string;
  readonly key: string;
}

/** The queue of one definition, while nobody else admits from it. */
interface Queue {
  /** The admitted sagas that have not ended, by key. */
  readonly running: ReadonlyMap<string, number>;
  readonly lastKey: string;
  /** The first sagas whose keys come after this one, by key and age. */
  readonly after: (key: string, limit: number) => Promise<readonly Waiting[]>;
}

/** The most sagas that one poll admits, and that one query reads. */
const BATCH = 64;

/** The sagas to admit now. It skips the backlog of a full key without reading it. */
export async function chooseAdmitted({ total, perKey }: Limits, queue: Queue): Promise<Waiting[]> {
  const taken = new Map(queue.running);
  const room = Math.min(BATCH, total - [...taken.values()].reduce((sum, count) => sum + count, 0));
  const chosen = new Map<string, Waiting>();
  for (const first of new Set([queue.lastKey, ''])) {
    for (let key: string | undefined = first; key !== undefined && chosen.size < room;) {
      const found = await queue.after(key, BATCH);
      for (const one of found) {
        const count = taken.get(one.key) ?? 0;
        if (count >= perKey || chosen.size >= room || chosen.has(one.id)) continue;
        taken.set(one.key, count + 1);
        chosen.set(one.id, one);
      }
      key = found.length < BATCH ? undefined : found.at(-1)?.key;
    }
  }
  return [...chosen.values()];
}

const PORTABLE = { ended: 'ended_ms', created: 'created_ms' };
const SKIP_LOCKED = 'for update skip locked';
const TOUCH = 'on conflict (definition) do update set definition = excluded.definition';
const DIALECTS = {
  postgres: {
    ended: 'ended_at',
    created: 'created_at',
    due: 'next_run_at = clock_timestamp()',
    lock: SKIP_LOCKED,
    touch: TOUCH,
  },
  mysql: {
    ...PORTABLE,
    due: `next_run_ms = ${NOW_MS.mysql}`,
    lock: SKIP_LOCKED,
    touch: 'on duplicate key update last_key = last_key',
  },
  sqlite: { ...PORTABLE, due: `next_run_ms = ${NOW_MS.sqlite}`, lock: '', touch: TOUCH },
};

type Text = string | Uint8Array;

const marks = (values: readonly unknown[]): string => values.map(() => '?').join(', ');

/** `Store.admit` in a database. With an empty queue it costs one query. */
export async function admit(db: SqlDatabase<Dialect>, definition: string, limits: Limits): Promise<void> {
  const { ended, created, due, lock, touch } = DIALECTS[db.dialect];
  const among = (queued: 0 | 1): string =>
    `from saga_instance where queued = ${String(queued)} and ${ended} is null and definition = ?`;
  const any = await withSchema('tccSagaSchema', () =>
    rowsOf(db, `select id ${among(1)} limit 1`, definition),
  );
  if (any.length === 0) return;
  const work = async (tx: SqlConnection<Dialect>): Promise<void> => {
    await ask(
      tx,
      `insert into saga_instance_gate (definition, last_key) values (?, '') ${touch}`,
      definition,
    );
    const [gate] = await rowsOf<{ last_key: Text }>(
      tx,
      'select last_key from saga_instance_gate where definition = ?',
      definition,
    );
    const counts = await rowsOf<{ limit_key: Text; running: number | string }>(
      tx,
      `select limit_key, count(*) as running ${among(0)} group by limit_key`,
      definition,
    );
    const chosen = await chooseAdmitted(limits, {
      running: new Map(counts.map((row) => [textOf(row.limit_key), Number(row.running)])),
      lastKey: textOf(gate?.last_key ?? ''),
      async after(key, limit) {
        const rows = await rowsOf<{ id: Text; limit_key: Text }>(
          unprepared(tx),
          `select id, limit_key ${among(1)} and limit_key > ?
           order by limit_key, ${created} limit ${String(limit)}`,
          definition,
          key,
        );
        return rows.map((row) => ({ id: textOf(row.id), key: textOf(row.limit_key) }));
      },
    });
    if (chosen.length === 0) return;
    // One that a coordinator holds would overwrite its admission with its pause. Its place is kept until the next poll.
    const free = await rowsOf<{ id: Text }>(
      unprepared(tx),
      `select id from saga_instance where id in (${marks(chosen)}) and lease_owner is null ${lock}`,
      ...chosen.map(({ id }) => id),
    );
    const admitted = chosen.filter(({ id }) => free.some((row) => textOf(row.id) === id));
    const last = admitted.at(-1);
    if (last === undefined) return;
    // The new fence refuses a late copy of the write that queued it.
    await ask(
      unprepared(tx),
      `update saga_instance set queued = 0, fence = fence + 1, ${due} where id in (${marks(admitted)})`,
      ...admitted.map(({ id }) => id),
    );
    await ask(tx, 'update saga_instance_gate set last_key = ? where definition = ?', last.key, definition);
  };
  // The counts must be read after the lock of the gate, not from an older snapshot.
  await db.transaction(work, db.dialect === 'sqlite' ? {} : { isolation: 'read committed' });
}

async function rowsOf<Row>(...call: Parameters<typeof ask>): Promise<readonly Row[]> {
  return (await ask<Row>(...call)).rows;
}
