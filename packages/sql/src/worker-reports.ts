/** The table in which running workers say which queues they take. */
import { REPORT_MS, type WorkerReports } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from './contract.js';
import { isRetryable } from './core/classify.js';
import { NOW_MS, textOf, withPlaceholders } from './core/dialects.js';
import { withSchema } from './migrations/missing-schema.js';

type Text = string | Uint8Array;

/** The reports in `table`, of a database with deadlines. `schema` names the migrations that make the table. */
export function sqlWorkerReports(db: SqlDatabase<Dialect>, table: string, schema: string): WorkerReports {
  const now = NOW_MS[db.dialect];
  const replace =
    db.dialect === 'mysql'
      ? 'on duplicate key update report = values(report), expires_at = values(expires_at)'
      : 'on conflict (owner) do update set report = excluded.report, expires_at = excluded.expires_at';
  const run = async <Row>(text: string, values: string[], urgent = false): Promise<readonly Row[]> =>
    (await withSchema(schema, () => db.query<Row>(withPlaceholders(db.dialect, text), values, { urgent })))
      .rows;
  let isFirst = true;
  return {
    async write(owner, report) {
      const row = `(owner, report, expires_at) values (?, ?, ${now} + ${String(REPORT_MS)})`;
      // It must get through when the work holds the whole pool.
      await run(`insert into ${table} ${row} ${replace}`, [owner, report], true);
      if (!isFirst) return;
      isFirst = false;
      // Processes that were killed have left their rows. If this meets a conflict, the next process deletes them.
      await run(`delete from ${table} where expires_at < ${now}`, []).catch((error: unknown) => {
        if (!isRetryable(error)) throw error;
      });
    },
    async remove(owner) {
      await run(`delete from ${table} where owner = ?`, [owner], true);
    },
    async read() {
      const text = `select owner, report, expires_at - ${now} as left_ms from ${table} where expires_at > ${now}`;
      return (await run<{ owner: Text; report: Text; left_ms: unknown }>(text, [])).map((row) => ({
        owner: textOf(row.owner),
        report: textOf(row.report),
        leftMs: Number(row.left_ms),
      }));
    },
  };
}
