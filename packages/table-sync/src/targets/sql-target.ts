/** The receive step in SQL: rows and position in one transaction. */
import { hash } from 'node:crypto';
import { describeValue } from '@quorate/runtime/internal';
import {
  isUniqueViolation,
  type SqlDatabase,
  type SqlRow,
  type SqlTransaction,
  type TransactionOptions,
} from '@quorate/sql';
import { ours, withPlaceholders, withSchema } from '@quorate/sql/internal';
import { OutboxError } from '../errors.js';
import type { ChangeBatch, Conflict, SyncTarget, TargetCall } from '../contract.js';
import { MORE_TIME, ON_SLOW, ON_WARNING, type RunCall } from '../run/synchronize.js';
import { useExactText } from '../tables/statements.js';
import { historyToSave, savedHistory } from '../tables/table-history.js';
import { type CopyCatalog, copyChecksums } from '../checksums/copy-checksums.js';
import { COMPARE, type Comparable } from '../checksums/requests.js';
import { markOwn } from '../checksums/wrappers.js';
import { constraintError } from './refusals.js';
import { nameValue, type Written } from './value-search.js';

type Conflicts = readonly Conflict<SqlRow>[];
type SqlTarget = Required<Omit<SyncTarget<SqlRow>, 'states'> & Comparable>;

/** The default deadline of a statement or a batch, in milliseconds. */
export const TIMEOUT_MS = 30_000;

/** A text that is kept beside the run's position. */
interface Note {
  read(): Promise<string | undefined>;
  save(text: string): Promise<void>;
}

/** One transaction of a target. */
export interface Writing {
  readonly tx: SqlTransaction;
  /** Whether it takes several batches, up to the first without `more`. */
  readonly hasParts: boolean;
  /** Whether the transaction repeats a batch for which {@link Writer.asksAgain} was true. */
  readonly isRepeated: boolean;
  readonly onSlow: RunCall[typeof ON_SLOW];
  readonly onWarning: RunCall[typeof ON_WARNING];
  /** The columns that convert their values. */
  readonly note: Note;
  /** The tables that the run has filled. A run without a position has none. */
  readonly records: Note;
}

/** Writes the batches of one transaction. */
export interface Writer {
  write(batch: ChangeBatch<SqlRow>): Promise<Conflicts>;
  /** Called after the last batch. Throws if changes are still unwritten. */
  end(): void;
  /** Whether a lone batch that met this error may still be stored in a slower way, by a second transaction. */
  asksAgain?(error: unknown): boolean;
  /** The changes of the last batch, as they were given to the server. */
  written(): Written;
  /** Gets the error that ended the transaction, also at its commit, and may return a better one. */
  failed?(error: unknown): Error | undefined;
}

const hashOf = (name: string): string => hash('sha256', name);
/** The history, the note, the comparisons and the records of a run have rows of their own, which earlier releases never read. No name has a control character. */
const historyName = (name: string): string => `\u0001${hashOf(name)}`;
const noteName = (name: string): string => `\u0002${hashOf(name)}`;
const comparisonsName = (name: string): string => `\u0003${hashOf(name)}`;
const recordsName = (name: string): string => `\u0004${hashOf(name)}`;

/** The names of all rows that a run has in `sync_position`. */
export const rowsOfRun = (name: string): string[] => [
  name,
  historyName(name),
  noteName(name),
  comparisonsName(name),
  recordsName(name),
];

/** A target that has a writer from `begin` for each transaction. */
export function sqlTarget(
  db: SqlDatabase,
  timeoutMs: number,
  begin: (writing: Writing) => Writer,
  catalog: CopyCatalog,
): SqlTarget {
  const sql = (text: string): string => withPlaceholders(db.dialect, text);
  const READ = sql('select position from sync_position where name = ?');
  const INSERT = sql('insert into sync_position (position, name) values (?, ?)');
  const UPDATE = sql('update sync_position set position = ? where name = ?');
  const MOVE = sql(
    `update sync_position set position = ? where name = ? and position = ${db.dialect === 'postgres' ? '?' : 'cast(? as binary)'}`,
  );

  async function read(
    on: Pick<SqlDatabase, 'dialect' | 'query'>,
    name: string,
    lock: '' | 'for update',
    { signal, timeoutMs }: Partial<TargetCall> = {},
  ): Promise<string | undefined> {
    const { rows } = await withSchema('syncSchema', () =>
      ours(on, db).query<{ position: string }>(`${READ} ${lock}`, [name], { signal, timeoutMs }),
    );
    return rows[0]?.position;
  }

  async function storeAll(
    tx: SqlTransaction,
    name: string,
    batches: AsyncIterable<ChangeBatch<SqlRow>> | Iterable<ChangeBatch<SqlRow>>,
    after: string | undefined,
    writer: Writer,
  ): Promise<Conflicts> {
    const conflicts: Conflict<SqlRow>[] = [];
    let last: ChangeBatch<SqlRow> | undefined;
    for await (const batch of batches) {
      // A reload leaves the position to the other calls until its end.
      if (batch.reload?.step === 'end') await lock(tx, name, batch.reload.after);
      else if (batch.reload === undefined && last === undefined) await lock(tx, name, after);
      if (last === undefined) await useExactText(tx);
      if (last === undefined && batch.log !== undefined && db.dialect === 'postgres')
        await tx.query('set constraints all deferred');
      for (const conflict of await writer.write(batch)) conflicts.push(conflict);
      last = batch;
    }
    if (last === undefined) return conflicts;
    writer.end();
    // The last commit of the load waits for the disk, and with that for all before it.
    if (last.provisional === true && db.dialect === 'postgres')
      await tx.query('set local synchronous_commit = off');
    await ours(tx, db).query(UPDATE, [last.position, name]);
    if (last.history !== undefined) await save(tx, historyName(name), await historyToSave(tx, last.history));
    return conflicts;
  }

  /** Stores a lone round of states. Readers wait for it, so the position is checked and moved in one statement. */
  async function storeRound(
    tx: SqlTransaction,
    name: string,
    batch: ChangeBatch<SqlRow>,
    after: string,
    writer: Writer,
  ): Promise<Conflicts> {
    const { position, changes, states, history } = batch;
    const { rowCount } = await withSchema('syncSchema', () =>
      ours(tx, db).query(MOVE, [position, name, after]),
    );
    if (rowCount === 0) return storeAll(tx, name, [batch], after, writer);
    if (changes.length > 0 || states?.whole.length !== 0) await useExactText(tx);
    const conflicts = await writer.write(batch);
    if (history !== undefined) await save(tx, historyName(name), await historyToSave(tx, history));
    return conflicts;
  }

  /** Checks that the target still has what earlier transactions stored. After a fail-over it may not. */
  async function lock(tx: SqlTransaction, name: string, after: string | undefined): Promise<void> {
    const saved = await read(tx, name, 'for update');
    if (saved !== after) throw overtaken(name, saved);
    // Two first runs meet at this row, before either has changed another.
    if (saved === undefined) await claim(tx, name);
  }

  async function save(tx: SqlTransaction, row: string, text: string): Promise<void> {
    const isNew = (await read(tx, row, 'for update')) === undefined;
    await ours(tx, db).query(isNew ? INSERT : UPDATE, [text, row]);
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
  async function receive(
    name: string,
    batches: Parameters<typeof storeAll>[2],
    after: string | undefined,
    call: RunCall | undefined,
    isRepeated = false,
  ): Promise<Conflicts> {
    const hasParts = !Array.isArray(batches);
    const [lone] = hasParts ? [] : (batches as readonly ChangeBatch<SqlRow>[]);
    const options = { ...limits(call), ...(hasParts && { retry: 0 }) };
    let writer: Writer | undefined;
    try {
      return await db.transaction((tx) => {
        const note = {
          read: () => read(tx, noteName(name), ''),
          save: (text: string) => save(tx, noteName(name), text),
        };
        const records = {
          read: async () => (after === undefined ? undefined : read(tx, recordsName(name), '')),
          save: (text: string) => save(tx, recordsName(name), text),
        };
        writer = begin({
          tx,
          hasParts,
          isRepeated,
          note,
          records,
          onSlow: call?.[ON_SLOW],
          onWarning: call?.[ON_WARNING],
        });
        return lone?.states !== undefined && lone.log === 'changes' && after !== undefined
          ? storeRound(tx, name, lone, after, writer)
          : storeAll(tx, name, batches, after, writer);
      }, options);
    } catch (error) {
      if (writer?.asksAgain?.(error) !== true) {
        await nameValue(
          error,
          () => writer?.written() ?? [],
          (work) => db.transaction((tx) => useExactText(tx).then(() => work(tx)), limits(call)),
        );
        return explainConstraint(writer?.failed?.(error) ?? error);
      }
      const moreTime = call?.[MORE_TIME];
      return receive(name, batches, after, moreTime === undefined ? call : await moreTime(), true);
    }
  }

  const target: SqlTarget = {
    position: (name, call) => read(db, name, '', call ?? { timeoutMs }),
    history: (name, call) =>
      db.transaction(async (tx) => savedHistory(tx, await read(tx, historyName(name), '')), limits(call)),
    receive: (name, batch, after, call) => receive(name, [batch], after, call),
    receiveWhole: (name, batches, after, call) => receive(name, batches, after, call),
    [COMPARE]: copyChecksums(db, catalog, {
      position: (tx, name) => read(tx, name, ''),
      read: (name, call) => read(db, comparisonsName(name), '', call),
      save: (name, text, call) => db.transaction((tx) => save(tx, comparisonsName(name), text), limits(call)),
    }),
    reloads: true,
    batchSize: db.dialect === 'postgres' ? 25_000 : 5_000,
  };
  markOwn(target);
  return target;
}

/** Says what to do about a violated key or identity. It belongs around a whole transaction, as a deferred key objects at the commit. */
export function explainConstraint(cause: unknown): never {
  throw constraintError(cause) ?? cause;
}

function overtaken(name: string, saved: string | undefined): OutboxError {
  return new OutboxError(
    'SYNC_OVERTAKEN',
    `the position of ${describeValue(name)} is now ${describeValue(saved)}: another run has moved it, or the target was restored; ` +
      'synchronize again to continue there',
  );
}
