/**
 * The table of keys. A request inserts its row first and fills in the response last, in the transaction of its own writes. So
 * others see a row only with its response, and a crash leaves nothing to clean up.
 */
import { createHash } from 'node:crypto';
import { DeadlineError, QuorateError, type Runtime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import {
  type Dialect,
  isDeadlock,
  isLockTimeout,
  type MigrationSet,
  type PruneOptions,
  type SqlConnection,
} from '@quorate/sql';
import {
  connectionOption,
  DIALECTS,
  lockKeyOf,
  NOW_MS,
  ours,
  pruneInBatches,
  rowsWith,
  textOf,
  withPlaceholders,
  withSchema,
} from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';

/** The table of idempotency keys: `migrate(db, idempotencySchema)`. PostgreSQL, MySQL, MariaDB and SQLite. */
export const idempotencySchema: MigrationSet = {
  name: 'quorate_idempotency',
  migrations: [
    {
      id: 1,
      name: 'idempotency keys',
      sql: {
        postgres: sql['idempotency-1.postgres'],
        mysql: sql['idempotency-1.mysql'],
        sqlite: sql['idempotency-1.sqlite'],
      },
    },
  ],
};

/** The row of a new request. */
export interface NewKey {
  readonly id: string;
  readonly fingerprint: string;
  readonly keepMs: number;
}

/** The earlier request with a key: it is still running, or has committed this row. */
export type Earlier = 'running' | { readonly fingerprint: string; readonly response: string };

/** MySQL cannot limit the wait of one statement for a row, as MariaDB can. So our own clock does. */
const MYSQL_CLAIM = { timeoutMs: 5_000, what: 'claiming an idempotency key' };
const READ = 'select fingerprint, response from quorate_idempotency_key where id = ?';
const KEEP = 'update quorate_idempotency_key set response = ? where id = ?';

/** Claims a key until `tx` ends. After `running`, the transaction can only be rolled back. */
export async function claimKey(
  tx: SqlConnection<Dialect>,
  key: NewKey,
  runtime: Runtime,
): Promise<'claimed' | Earlier> {
  const insert = (): Promise<boolean> => withSchema('idempotencySchema', () => insertKey(tx, key));
  try {
    if (await (tx.dialect === 'mysql' ? withDeadline(runtime, MYSQL_CLAIM, insert) : insert()))
      return 'claimed';
  } catch (error) {
    const hasWaited = error instanceof DeadlineError || isLockTimeout(error) || isDeadlock(error);
    if (tx.dialect === 'mysql' && hasWaited) return 'running';
    throw error;
  }
  return readKey(tx, key.id);
}

async function insertKey(tx: SqlConnection<Dialect>, { id, fingerprint, keepMs }: NewKey): Promise<boolean> {
  const { dialect } = tx;
  const text = sql[`claim.${dialect}`].replace('{now}', NOW_MS[dialect]).replace('{keepMs}', String(keepMs));
  const values = [id, fingerprint];
  if (dialect === 'postgres')
    values.push(String(createHash('sha256').update(lockKeyOf(tx, id)).digest().readBigInt64BE()));
  return (await tx.query(text, values)).rowCount > 0;
}

async function readKey(tx: SqlConnection<Dialect>, id: string): Promise<Earlier> {
  // A locking read also sees a row that was committed after the snapshot of REPEATABLE READ.
  const text = tx.dialect === 'mysql' ? `${READ} lock in share mode` : withPlaceholders(tx.dialect, READ);
  const [row] = rowsWith(
    await tx.query<{ fingerprint: string | Uint8Array; response: string | Uint8Array | null }>(text, [id]),
    'fingerprint',
    'response',
  );
  if (row === undefined) return 'running';
  if (row.response === null) throw transactionEnded();
  return { fingerprint: textOf(row.fingerprint), response: textOf(row.response) };
}

/** Stores the response of a key that `tx` has claimed. */
export async function keepResponse(tx: SqlConnection<Dialect>, id: string, response: string): Promise<void> {
  const { rowCount } = await tx.query(withPlaceholders(tx.dialect, KEEP), [response, id]);
  if (rowCount === 0) throw transactionEnded();
}

function transactionEnded(): QuorateError {
  return new QuorateError(
    'KEY_WITHOUT_RESPONSE',
    'the transaction of the first request with this key ended before its response was stored, so its effect is unknown; ' +
      'a handler must not commit, roll back, ignore a deadlock or, on MySQL, change the definition of a table',
  );
}

/** Deletes the keys whose `keepMs` has passed by the database's clock, and returns how many. `quorate()` does so every hour. */
export async function pruneIdempotencyKeys(
  db: SqlConnection<Dialect>,
  options: Pick<PruneOptions, 'batchSize' | 'signal'> = {},
): Promise<number> {
  const { dialect } = connectionOption('db', db, ...DIALECTS);
  return pruneInBatches({ ...options, olderThanMs: 0 }, async (_, batchSize) => {
    const text = sql[`prune.${dialect}`]
      .replace('{now}', NOW_MS[dialect])
      .replace('{limit}', String(batchSize));
    return (await withSchema('idempotencySchema', () => ours(db).query(text))).rowCount;
  });
}
