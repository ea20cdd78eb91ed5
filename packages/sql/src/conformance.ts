import { deferred, optionNames } from '@quorate/runtime';
import { isError } from '@quorate/runtime/internal';
import {
  type Dialect,
  isRetryable,
  isUndefinedTable,
  isUniqueViolation,
  migrate,
  type SqlConnection,
  type SqlDatabase,
  type SqlResult,
  type SqlTransaction,
  toSafeInteger,
} from '@quorate/sql';

/** The two functions that the kit needs of a test runner; those of `node:test`, Vitest, Jest and Mocha fit. */
export interface ConformanceRunner {
  describe(name: string, define: () => void): void;
  it(name: string, run: () => Promise<void>): void;
}

/** The database that {@link conformance} checks. */
export interface ConformanceOptions {
  /** The name under which the checks are shown. */
  readonly name: string;
  /**
   * Opens the database, each time over a connection or pool of its own where there can be several. The kit makes tables whose
   * names begin with `conformance_`, and drops them.
   */
  readonly open: () => SqlDatabase<Dialect>;
  readonly runner: ConformanceRunner;
}

/** The adapter that {@link transactionConformance} checks. */
export interface TransactionConformanceOptions extends ConformanceOptions {
  /** Runs `work` in a transaction of the ORM on the database of `open`, and hands it the adapter's handle. */
  readonly transaction: <T>(work: (tx: SqlTransaction<Dialect>) => Promise<T>) => Promise<T>;
}

interface Place extends Pick<TransactionConformanceOptions, 'open' | 'transaction'> {
  readonly db: SqlDatabase<Dialect>;
}

type Checks = Readonly<Record<string, (place: Place) => Promise<void>>>;

const OPTIONS = { name: true, open: true, runner: true } as const;

/** Registers the checks that every `SqlDatabase` must pass: one `it` for each, in a `describe`. */
export function conformance(options: ConformanceOptions): void {
  optionNames('conformance', options, OPTIONS);
  register('a SqlDatabase', { ...transactionChecks, ...databaseChecks }, options);
}

/** Registers the checks that an adapter of an ORM's transactions must pass. They are a part of {@link conformance}. */
export function transactionConformance(options: TransactionConformanceOptions): void {
  optionNames('transactionConformance', options, { ...OPTIONS, transaction: true });
  register('a SqlTransaction', transactionChecks, options, options.transaction);
}

function register(
  subject: string,
  checks: Checks,
  { name, open, runner }: ConformanceOptions,
  transaction?: Place['transaction'],
): void {
  runner.describe(`${name}: conformance of ${subject}`, () => {
    for (const [title, check] of Object.entries(checks)) {
      runner.it(title, async () => {
        const db = open();
        await db.query('drop table if exists conformance_account');
        await db.query('create table conformance_account (id integer primary key, balance integer not null)');
        try {
          await check({ db, open, transaction: transaction ?? ((work) => db.transaction(work)) });
        } finally {
          await db.query('drop table conformance_account');
        }
      });
    }
  });
}

const transactionChecks: Checks = {
  'a transaction answers with rows and their number, and binds values': ({ transaction }) =>
    transaction(answersAndBinds),

  async 'a transaction is committed when its work resolves, and rolled back when it throws'({
    db,
    transaction,
  }) {
    equal(await transaction(async (tx) => (await insert(tx, [1, 1])).rowCount), 1);
    const failure = new Error('no');
    const attempt = transaction(async (tx) => {
      await insert(tx, [2, 2]);
      throw failure;
    });
    equal((await failureOf(attempt)) === failure, true);
    equal(await balances(db), [1]);
  },

  async 'a savepoint undoes its own effects and no others'({ db, transaction }) {
    await transaction(async (tx) => {
      await insert(tx, [1, 1]);
      const failed = tx.savepoint(async (inner) => {
        await insert(inner, [2, 2]);
        await inner.savepoint((deeper) => insert(deeper, [3, 3]));
        await insert(inner, [1, 1]);
      });
      equal(isUniqueViolation(await failureOf(failed)), true);
      await insert(tx, [4, 4]);
    });
    equal(await balances(db), [1, 4]);
  },

  async 'statements beside a savepoint do not run'({ db, transaction }) {
    await transaction(async (tx) => {
      const [begun, decided] = [deferred(), deferred()];
      const savepoint = tx.savepoint(async (inner) => {
        await insert(inner, [1, 1]);
        begun.resolve();
        await decided.promise;
      });
      await begun.promise;
      equal(codeOf(await failureOf(insert(tx, [2, 2]))), 'SAVEPOINT_BUSY');
      decided.resolve();
      await savepoint;
    });
    equal(await balances(db), [1]);
  },

  'errors in a transaction are recognised': ({ transaction }) =>
    transaction((tx) => recognisesErrors((statement) => tx.savepoint(statement))),
};

const databaseChecks: Checks = {
  'answers with rows and their number, and binds values': ({ db }) => answersAndBinds(db),

  async 'statements after the end of their transaction do not run'({ db }) {
    const late = await db.transaction((tx) => Promise.resolve(tx));
    equal(codeOf(await failureOf(insert(late, [1, 1]))), 'TRANSACTION_ENDED');
    equal(await balances(db), []);
  },

  async 'concurrent serializable transactions lose no update'({ db, open }) {
    await insert(db, [1, 0]);
    const increment = (from: SqlDatabase<Dialect>): Promise<unknown> =>
      from.transaction(
        async (tx) => {
          const [balance = 0] = await balances(tx);
          await run(tx, 'update conformance_account set balance = ? where id = 1', balance + 1);
        },
        { isolation: 'serializable', retry: { retries: 100, minMs: 1, maxMs: 20 } },
      );
    const other = open();
    await Promise.all(Array.from({ length: 8 }, (_, index) => increment(index % 2 === 0 ? db : other)));
    equal(await balances(db), [8]);
  },

  async 'a transaction that only reads cannot write'({ db }) {
    const attempt = db.transaction((tx) => insert(tx, [1, 1]), { readOnly: true, retry: 0 });
    equal(isError(await failureOf(attempt)), true);
    await insert(db, [2, 2]);
    equal(await balances(db), [2]);
  },

  async 'an abort between two statements rolls back, and the database goes on'({ db }) {
    const controller = new AbortController();
    const attempt = db.transaction(
      async (tx) => {
        await insert(tx, [1, 1]);
        controller.abort(new Error('enough'));
        await new Promise(() => undefined);
      },
      { signal: controller.signal },
    );
    equal(((await failureOf(attempt)) as Error).message, 'enough');
    equal(await balances(db), []);
  },

  async 'a session runs statements outside of any transaction'({ db }) {
    const failure = new Error('no');
    const attempt = db.session(async (connection) => {
      await insert(connection, [1, 1]);
      throw failure;
    });
    equal((await failureOf(attempt)) === failure, true);
    equal(await balances(db), [1]);
  },

  'errors are recognised': ({ db }) => recognisesErrors((statement) => statement(db)),

  async 'of several callers of a migration, one runs it'({ db, open }) {
    const script =
      'create table conformance_grown (n integer); insert into conformance_grown values (1); -- one row';
    const sql = { postgres: script, mysql: script, sqlite: script };
    const set = { name: 'conformance', migrations: [{ id: 1, name: 'grow', sql }] };
    try {
      const results = await Promise.all([db, open(), open()].map((one) => migrate(one, set)));
      equal(
        results.flatMap(({ applied }) => applied),
        [1],
      );
      equal((await db.query('select n from conformance_grown')).rows.length, 1);
    } finally {
      await db.query('drop table conformance_grown');
      await db.query(`delete from quorate_migration where name = 'conformance'`);
    }
  },
};

async function answersAndBinds(connection: SqlConnection<Dialect>): Promise<void> {
  equal((await insert(connection, [1, 10], [2, 20])).rowCount, 2);
  const { rows, rowCount } = await run<{ balance: unknown }>(
    connection,
    'select balance from conformance_account where id = ?',
    1,
  );
  equal([rows.map(({ balance }) => toSafeInteger(balance)), rowCount], [[10], 1]);
  equal((await run(connection, 'update conformance_account set balance = 0 where id = ?', 3)).rowCount, 0);
  const text = `it's "quoted"; drop table conformance_account`;
  const echo = await run<{ text: unknown }>(connection, `select coalesce(?, 'none') as text`, text);
  equal(echo.rows[0]?.text, text);
}

/** `attempt` runs one statement so that its failure leaves the others alone. */
async function recognisesErrors(
  attempt: (statement: (connection: SqlConnection<Dialect>) => Promise<unknown>) => Promise<unknown>,
): Promise<void> {
  await attempt((connection) => insert(connection, [1, 1]));
  const twice = await failureOf(attempt((connection) => insert(connection, [1, 1])));
  equal([isUniqueViolation(twice), isUndefinedTable(twice), isRetryable(twice)], [true, false, false]);
  const nowhere = await failureOf(
    attempt((connection) => connection.query('select * from conformance_nowhere')),
  );
  equal(isUndefinedTable(nowhere), true);
}

function run<Row>(
  connection: SqlConnection<Dialect>,
  text: string,
  ...values: readonly unknown[]
): Promise<SqlResult<Row>> {
  let place = 0;
  const placed = connection.dialect === 'postgres' ? text.replaceAll('?', () => `$${String(++place)}`) : text;
  return connection.query<Row>(placed, values);
}

function insert(
  connection: SqlConnection<Dialect>,
  ...rows: readonly (readonly [id: number, balance: number])[]
): Promise<SqlResult<unknown>> {
  const places = rows.map(() => '(?, ?)').join(', ');
  return run(connection, `insert into conformance_account values ${places}`, ...rows.flat());
}

async function balances(connection: SqlConnection<Dialect>): Promise<number[]> {
  const { rows } = await connection.query<{ balance: unknown }>(
    'select balance from conformance_account order by id',
  );
  return rows.map(({ balance }) => toSafeInteger(balance));
}

async function failureOf(attempt: Promise<unknown>): Promise<unknown> {
  try {
    await attempt;
  } catch (error) {
    return error;
  }
  throw new Error('this must not succeed');
}

function codeOf(error: unknown): unknown {
  return (error as { readonly code?: unknown }).code;
}

function equal(actual: unknown, expected: unknown): void {
  const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (got !== wanted) throw new Error(`expected ${wanted}, got ${got}`);
}
