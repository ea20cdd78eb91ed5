import type { Dialect, SqlDatabase } from '@quorate/sql';

const STATE = JSON.stringify({
  steps: Object.fromEntries(
    ['reserve', 'pay'].map((name) => [name, { state: 'done', output: 'done', begunMs: 0, endedMs: 1 }]),
  ),
});

/**
 * Inserts the ended sagas `old-N` of the definition `order`, for N from `first` up to `last`. Each has the dedupe key `key-N` and
 * ended N × `everyMs` before `nowMs`. Only `old-7` was compensated.
 */
export async function insertEnded(
  db: SqlDatabase<Dialect>,
  first: number,
  last: number,
  nowMs: number,
  everyMs: number,
): Promise<void> {
  const isPostgres = db.dialect === 'postgres';
  const join = (...parts: string[]): string =>
    db.dialect === 'sqlite' ? parts.join(' || ') : `concat(${parts.join(', ')})`;
  const endMs = `${nowMs} - n * ${everyMs}`;
  const [created, ended] = [`${endMs} - 40`, endMs].map((ms) =>
    isPostgres ? `to_timestamp((${ms}) / 1000.0)` : ms,
  );
  const times = isPostgres
    ? 'deadline_ms, created_at, next_run_at, ended_at'
    : 'limit_ms, created_ms, next_run_ms, ended_ms';
  const numbers = {
    postgres: `select generate_series(${last}::bigint, ${first}, -1) as n`,
    mysql: `with recursive k (n) as (select 0 union all select n + 1 from k where n < 999)
      select a.n * 1000 + b.n as n from k as a, k as b where a.n <= ${last} / 1000 and a.n * 1000 + b.n between ${first} and ${last}`,
    sqlite: `with recursive k (n) as (select ${first} union all select n + 1 from k where n < ${last}) select n from k`,
  }[db.dialect];
  await db.query(
    `insert into saga_instance (id, definition, version, shape, status, input, state, dedupe_key, fence, attempts, mail, ${times})
     select ${join(`'old-'`, 'n')}, 'order', 1, 'reserve pay', case when n = 7 then 'compensated' else 'completed' end,
       ${join(`'{"email":"customer-'`, 'n', `'@example.org"}'`)}${isPostgres ? '::json' : ''}, '${STATE}', ${join(`'key-'`, 'n')},
       1, 1, '', 1000, ${String(created)}, ${String(ended)}, ${String(ended)}
     from (${numbers}) as numbers`,
  );
}
