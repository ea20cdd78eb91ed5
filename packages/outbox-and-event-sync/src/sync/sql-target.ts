/** The receive step in SQL: rows and position in one transaction. */
import { createHash } from 'node:crypto';
import { OutboxError } from '@quorate/outbox-and-event-sync';
import { describeError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import {
  isForeignKeyViolation,
  isUniqueViolation,
  type SqlConnection,
  type SqlDatabase,
  type SqlRow,
  sqlStateOf,
  type SqlTransaction,
  type TransactionOptions,
} from '@quorate/sql';
import { ours, withPlaceholders, withSchema } from '@quorate/sql/internal';
import type { ChangeBatch, Conflict, SyncTarget, TargetCall } from './contract.js';
import { uniqueConflict } from './merge-rows.js';
import { useExactText, verb } from './statements.js';
import { historyToSave, savedHistory } from './table-history.js';
import type { Table } from './table.js';

type Conflicts = readonly Conflict<SqlRow>[];

/** The default deadline of a statement or a batch, in milliseconds. */
export const TIMEOUT_MS = 30_000;

/** The history of a run has a row of its own, which earlier releases never read. No name has a control character. */
const historyName = (name: string): string => `\u0001${createHash('sha256').update(name).digest('hex')}`;

/** A target that has `store` write each batch. */
export function sqlTarget(
  db: SqlDatabase,
  timeoutMs: number,
  store: (tx: SqlTransaction, batch: ChangeBatch<SqlRow>) => Promise<Conflicts>,
): Required<SyncTarget<SqlRow>> {
  const sql = (text: string): string => withPlaceholders(db.dialect, text);
  const READ = sql('select position from sync_position where name = ?');
  const INSERT = sql('insert into sync_position (position, name) values (?, ?)');
  const UPDATE = sql('update sync_position set position = ? where name = ?');

  async function read(
    on: Pick<SqlDatabase, 'dialect' | 'query'>,
    name: string,
    lock: '' | 'for update',
    call?: Partial<TargetCall>,
  ): Promise<string | undefined> {
    const { rows } = await withSchema('syncSchema', () =>
      ours(on, db).query<{ position: string }>(`${READ} ${lock}`, [name], call),
    );
    return rows[0]?.position;
  }

  async function storeAll(
    tx: SqlTransaction,
    name: string,
    batches: AsyncIterable<ChangeBatch<SqlRow>> | Iterable<ChangeBatch<SqlRow>>,
    after: string | undefined,
  ): Promise<Conflicts> {
    const saved = await read(tx, name, 'for update');
    if (saved !== after) throw overtaken(name, saved);
    // Two first runs meet at this row, before either has changed another.
    if (saved === undefined) await claim(tx, name);
    await useExactText(tx);
    const conflicts: Conflict<SqlRow>[] = [];
    let last: ChangeBatch<SqlRow> | undefined;
    for await (const batch of batches) {
      if (last === undefined && batch.log !== undefined && db.dialect === 'postgres')
        await tx.query('set constraints all deferred');
      for (const conflict of await store(tx, batch)) conflicts.push(conflict);
      last = batch;
    }
    // The last commit of the load waits for the disk, and with that for all before it.
    if (last?.provisional === true && db.dialect === 'postgres')
      await tx.query('set local synchronous_commit = off');
    await ours(tx, db).query(UPDATE, [last?.position ?? after, name]);
    if (last?.history !== undefined) {
      const isNew = (await read(tx, historyName(name), 'for update')) === undefined;
      await ours(tx, db).query(isNew ? INSERT : UPDATE, [
        await historyToSave(tx, last.history),
        historyName(name),
      ]);
    }
    return conflicts;
  }

  async function claim(tx: SqlTransaction, name: string): Promise<void> {
    await ours(tx, db)
      .query(INSERT, ['', name])
      .catch((error: unknown) => {
        throw isUniqueViolation(error) ? overtaken(name, 'a first batch') : error;
      });
  }

  const limits = (call: TargetCall | undefined): TransactionOptions => ({
    isolation: 'read committed',
    statementTimeoutMs: call?.timeoutMs ?? timeoutMs,
    idleTimeoutMs: call?.timeoutMs ?? timeoutMs,
    ...(call && { signal: call.signal }),
  });
  return {
    position: (name, call) => read(db, name, '', call ?? { timeoutMs }),
    history: (name, call) =>
      db.transaction(async (tx) => savedHistory(tx, await read(tx, historyName(name), '')), limits(call)),
    receive: (name, batch, after, call) =>
      db.transaction((tx) => storeAll(tx, name, [batch], after), limits(call)).catch(explainConstraint),
    receiveWhole: (name, batches, after, call) =>
      db
        .transaction((tx) => storeAll(tx, name, batches, after), { ...limits(call), retry: 0 })
        .catch(explainConstraint),
  };
}

const GENERATED_ALWAYS = '428C9';

/** Says what to do about a violated key or identity. It belongs around a whole transaction, as a deferred key objects at the commit. */
export function explainConstraint(cause: unknown): never {
  if (cause instanceof OutboxError) throw cause;
  if (isUniqueViolation(cause)) throw uniqueConflict('the copy', cause);
  if (sqlStateOf(cause) === GENERATED_ALWAYS)
    throw new OutboxError(
      'VALUE_DOES_NOT_FIT',
      `the copy refuses a new value of an identity: ${describeError(cause)}. ` +
        'In the copy, run `alter table … alter column … set generated by default`',
      { cause },
    );
  if (!isForeignKeyViolation(cause)) throw cause;
  throw new OutboxError(
    'FOREIGN_KEY_CONFLICT',
    `a foreign key of the copy refuses a change: ${describeError(cause)}. Copy parents before their children, and delete children first. ` +
      'If tables refer to themselves or each other, drop the key in the copy and add it again after the load; ' +
      'for a first load from the log into PostgreSQL, `grant set on parameter session_replication_role` does too',
    { cause },
  );
}

function overtaken(name: string, saved: string | undefined): OutboxError {
  return new OutboxError(
    'SYNC_OVERTAKEN',
    `the position of ${describeValue(name)} is now ${describeValue(saved)}: another run has moved it, or the target was restored; ` +
      'synchronize again to go on there',
  );
}

/** Empties the tables that a batch says, children first. Refuses tables that should be empty and are not. */
export async function clearTables(
  tx: SqlConnection,
  tables: readonly Table[],
  { reset, expectsEmpty }: ChangeBatch<SqlRow>,
  isTruncated: (table: Table) => boolean = () => false,
): Promise<void> {
  for (const table of tables.toReversed()) {
    const { path, scope, layout, dialect } = table;
    if (expectsEmpty === true && (await tx.query(`select 1 from ${scope} limit 1`)).rowCount > 0)
      throw new OutboxError(
        'TARGET_NOT_EMPTY',
        `${path} has rows, but no position says that they are a copy of this source. Check the address and the run's name; ` +
          'if both are right, empty the table',
      );
    // MySQL checks foreign keys row by row, so it cannot empty a table that refers to itself.
    const settings = layout.parents.includes(layout.id) ? ['foreign_key_checks = 0'] : [];
    if (reset === true || isTruncated(table))
      await tx.query(`${verb(dialect, 'delete', settings)} from ${scope}`);
  }
}
