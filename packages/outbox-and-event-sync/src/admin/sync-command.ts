/** The command `quorate-outbox sync`. */
import { OutboxError } from '@quorate/outbox-and-event-sync';
import {
  pgTablesSource,
  reconcile,
  type ReconcileOptions,
  sqlTable,
  sqlTables,
  startSync,
  synchronize,
  syncSchema,
} from '@quorate/outbox-and-event-sync/sync';
import {
  deferred,
  describeError,
  errorCode,
  InvalidOptionError,
  randomId,
  systemRuntime,
} from '@quorate/runtime';
import type { CliCommand, CliOutput } from '@quorate/runtime/internal/cli';
import { isDataError, isForeignKeyViolation, migrate, type SqlDatabase } from '@quorate/sql';
import { databaseOption, withPlaceholders } from '@quorate/sql/internal';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { Table } from '../sync/table.js';

type Values = Readonly<Record<string, string>>;
type Show = (line: string) => void;

const BAR_WIDTH = 30;
/** Errors that no further attempt cures. */
const REFUSALS =
  /^(?:TABLE_|COLUMN_|KEY_|TARGET_|SOURCE_|PUBLICATION_MISSING|WAL_|SLOT_UNSUITABLE|VALUE_|UNIQUE_|FOREIGN_KEY_|INVALID_)/;

/** The command. Its progress goes to `output`, or without one to standard error if that is a terminal. */
export function syncCommand(output: CliOutput | undefined): CliCommand {
  const redraw: Show = (line) => {
    if (process.stderr.isTTY) process.stderr.write(`\r\u001b[K${line}`);
  };
  const show = output?.error ?? redraw;
  return {
    summary:
      'Makes tables of one database equal to those of another, or compares them.\n' +
      'The tables must exist in both, with the same primary keys.',
    options: {
      from: { value: 'URL', required: true, help: 'the source: postgres://… or mysql://…' },
      to: { value: 'URL', required: true, help: 'the copy' },
      tables: {
        value: 'NAMES',
        help: 'such as customer,shop.order, parents first; with --follow all published ones by default',
      },
      compare: { help: 'changes nothing, and fails if the tables differ' },
      'max-removed-share': {
        value: 'NUMBER',
        help: "the share of a copy's rows that may be removed, 0.5 by default",
      },
      follow: { value: 'SLOT', help: "goes on with every change of PostgreSQL's log until it is stopped" },
      publication: { value: 'NAME', help: 'the publication to follow; by default it is named as the slot' },
    },
    async run(values) {
      const { from = '', to = '', follow, tables } = values;
      for (const name of follow === undefined ? ['publication'] : ['compare', 'max-removed-share'])
        if (name in values)
          throw new InvalidOptionError(
            `--${name}`,
            values[name],
            `used ${follow === undefined ? 'with' : 'without'} --follow`,
          );
      await using source = await openDatabase(from, { option: '--from' });
      await using copy = await openDatabase(to, { option: '--to' });
      const [original, target] = [
        databaseOption('--from', source.database),
        databaseOption('--to', copy.database),
      ];
      try {
        if (follow !== undefined)
          return await followLog(
            databaseOption('--from', original, 'postgres'),
            target,
            values,
            show,
            output?.error,
          );
        if (tables === undefined)
          throw new InvalidOptionError('--tables', tables, 'names separated by commas');
        return await copyTables(original, target, values, show);
      } finally {
        if (output === undefined) redraw('');
      }
    },
  };
}

async function copyTables(
  source: SqlDatabase,
  copy: SqlDatabase,
  values: Values,
  show: Show,
): Promise<Record<string, unknown>> {
  const dryRun = values['compare'] !== undefined;
  const share = values['max-removed-share'];
  const results: Record<string, Record<string, number>> = {};
  /** Removals that had to wait for the tables that refer to their rows, children first. */
  const postponed: (() => Promise<void>)[] = [];
  for (const id of values['tables']?.split(',') ?? []) {
    const [table = '', schema] = id.split('.').reverse();
    const names = (db: SqlDatabase): { table: string; schema?: string } =>
      schema !== undefined && (db === source || db.dialect === 'postgres') ? { table, schema } : { table };
    const read = (db: SqlDatabase, only: boolean): Promise<Table> =>
      db.transaction((tx) => Table.read(tx, { ...names(db), only }));
    show(`${id}: comparing`);
    // Where both have tables that inherit, their rows would arrive twice: in the parent, and in their own table.
    const only =
      (await read(source, false)).layout.isInherited && (await read(copy, false)).layout.isInherited;
    const [original, target] = [await read(source, only), await read(copy, only)];
    const from = sqlTable({ db: source, ...names(source), only, batchSize: 2_000 });
    const to = sqlTable({ db: copy, ...names(copy), only });
    if (!dryRun) target.checkNoTriggers();
    let copied = 0;
    if (!dryRun && (await copy.query(`select 1 from ${target.scope} limit 1`)).rowCount === 0) {
      const total = Number(
        (await source.query(`select count(*) as total from ${original.scope}`)).rows[0]?.['total'],
      );
      // An interrupted load needs no position: the next comparison finds what is missing.
      const name = `quorate-outbox sync ${randomId(systemRuntime)}`;
      await migrate(copy, syncSchema);
      ({ received: copied } = await synchronize({
        name,
        from: { collect: (after, signal) => withoutHistory(from.collect(after, signal)) },
        to,
        onProgress: ({ received, perSecond }) =>
          show(`${id}: ${progressBar(received, total)} ${Math.round(perSecond)} rows/s`),
      }));
      await copy.query(withPlaceholders(copy.dialect, 'delete from sync_position where name = ?'), [name]);
    }
    const options: ReconcileOptions = {
      from,
      to,
      dryRun,
      ...(share !== undefined && { maxRemovedShare: Number(share) }),
    };
    const { repaired, removed } = await reconcile(options).catch(async (error: unknown) => {
      if (!isForeignKeyViolation(error)) throw error;
      const first = await reconcile({ ...options, keepExtra: true });
      postponed.unshift(async () => {
        const rest = await reconcile(options);
        results[id] = { copied, repaired: first.repaired + rest.repaired, removed: rest.removed };
      });
      return first;
    });
    results[id] = dryRun ? { different: repaired, extra: removed } : { copied, repaired, removed };
  }
  for (const remove of postponed) await remove();
  const differing = Object.entries(results).filter(
    ([, { different = 0, extra = 0 }]) => different + extra > 0,
  );
  if (differing.length === 0) return results;
  const lines = differing.map(
    ([id, { different, extra }]) => `${id} has ${different} missing or different rows, and ${extra} extra`,
  );
  throw new OutboxError('TABLES_DIFFER', lines.join('; '));
}

/** A load that is never resumed saves no history. */
async function* withoutHistory<Batch extends object>(batches: AsyncIterable<Batch>): AsyncGenerator<Batch> {
  for await (const batch of batches) yield { ...batch, history: undefined };
}

/** Runs until SIGINT or SIGTERM. */
async function followLog(
  source: SqlDatabase,
  copy: SqlDatabase,
  { from = '', follow: slot = '', publication = slot, tables }: Values,
  show: Show,
  warn: Show = (line) => console.error(`\r${line}`),
): Promise<Record<string, unknown>> {
  const { default: pg } = await import('pg');
  await migrate(copy, syncSchema);
  const { rows } = await source.query(
    `select sum(greatest(reltuples, 0)) as total from pg_publication_tables, pg_class
     where pubname = $1 and oid = format('%I.%I', schemaname, tablename)::regclass`,
    [publication],
  );
  const estimate = Number(rows[0]?.['total']);
  const ended = deferred();
  const onError = (error: Error): void => {
    if (REFUSALS.test(errorCode(error.cause) ?? '') || isDataError(error.cause)) ended.reject(error.cause);
    else warn(describeError(error));
  };
  const log = pgTablesSource({
    connect: () => new pg.Client({ connectionString: from, replication: 'database' } as object),
    slot,
    publication,
    ...(tables !== undefined && { tables: tables.split(',') }),
    onError,
  });
  let [received, isLoading] = [0, false];
  await using sync = startSync({
    name: slot,
    from: {
      async *collect(...args) {
        for await (const batch of log.collect(...args)) {
          isLoading = batch.log === 'rows';
          yield batch;
        }
      },
    },
    to: sqlTables({ db: copy }),
    onError,
    onProgress(progress) {
      ({ received } = progress);
      show(isLoading ? `loading: ${progressBar(received, estimate)}` : `following: ${received} rows so far`);
    },
  });
  const stop = (): void => ended.resolve();
  process.once('SIGINT', stop).once('SIGTERM', stop);
  await ended.promise.finally(() => process.off('SIGINT', stop).off('SIGTERM', stop));
  await sync.close();
  return { received };
}

function progressBar(done: number, expected: number): string {
  const total = Math.max(1, done, Math.round(expected));
  return `[${'#'.repeat(Math.floor((BAR_WIDTH * done) / total)).padEnd(BAR_WIDTH, '-')}] ${done}/${total}`;
}
