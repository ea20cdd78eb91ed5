import { createLocks, type LockBackend } from '@quorate/distributed-lock';
import { leaseRowBackend as mysqlLeaseRows } from '@quorate/distributed-lock/mysql';
import { leaseRowBackend as postgresLeaseRows } from '@quorate/distributed-lock/postgres';
import { createInspector } from '@quorate/inspector';
import { createSchedules } from '@quorate/outbox';
import { integerOption, QuorateError, randomId, systemRuntime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import { type CliCommand, type CliOutput, DATABASE_OPTIONS, runCli } from '@quorate/runtime/internal/cli';
import type { SqlDatabase } from '@quorate/sql';
import { isMongoUrl, openDatabase } from '@quorate/sql/internal/open-database';
import { createCoordinator } from '@quorate/tcc-saga';
import { type AnyDatabase, asSql } from '../any-database.js';
import { storesOf } from '../own-stores.js';
import { databasePanels } from '../panels.js';
import { missingMigrations, tablesOf } from '../tables.js';

const CHECK = { timeoutMs: 15_000, what: 'the database' };

/** The command `quorate inspect`. Resolves when it is interrupted. */
export function inspect(args: readonly string[], output: CliOutput): Promise<number> {
  const command: CliCommand = {
    summary:
      'Opens the inspector on 127.0.0.1, from the tables alone, until Ctrl-C. The service need not run, and is not asked.\n' +
      'Without --rights it only reads.',
    options: {
      ...DATABASE_OPTIONS,
      port: { value: 'PORT', help: 'any free one by default' },
      rights: { value: 'LIST', help: 'the actions to allow, such as sagas.retry,outbox.retry, or all' },
    },
    async run({ database = '', schema, port = '0', rights = '', json }) {
      const listening = integerOption('--port', /^\d+$/.test(port) ? Number(port) : port, { max: 65_535 });
      const opening = isMongoUrl(database) ? mongoSource : sqlSource;
      await using source = await opening(database, schema, output);
      const { db, has } = source;
      await using coordinator = has('sagas') ? createCoordinator({ db: asSql(db) }) : undefined;
      await using locks = has('locks') ? createLocks(source.lockBackend()) : undefined;
      const shown = {
        db,
        runtime: systemRuntime,
        hasOutbox: has('outbox'),
        schedules: source.hasSchedules ? createSchedules({ db: asSql(db) }) : undefined,
        coordinator,
        locks,
        hasLeaseRows: true,
      };
      const panels = databasePanels(shown);
      if (!['sagas', 'outbox', 'locks'].some(has)) {
        const missing =
          'this database has no tables of sagas, an outbox or locks; check --database and --schema';
        if (panels.length === 0) throw new QuorateError('SCHEMA_MISSING', missing);
        output.error(missing);
      }
      const every = panels.flatMap(({ actions = {} }) => Object.values(actions).map(({ right }) => right));
      const token = randomId(systemRuntime);
      const inspector = createInspector({
        token,
        panels,
        enabled: true,
        rights: rights === 'all' ? every : rights.split(',').flatMap((one) => one.trim() || []),
      });
      try {
        const address = `${String(await inspector.listen(listening))}?token=${token}`;
        const ended = interruption();
        output.out(json === undefined ? `Open ${address}\nCtrl-C ends it.` : JSON.stringify({ address }));
        await ended;
      } finally {
        await inspector.close();
      }
      return {};
    },
  };
  // The address is the command's whole answer, so its empty result is not printed.
  const out = (line: string): void => {
    if (line !== '{}') output.out(line);
  };
  return runCli('quorate', { inspect: command }, ['inspect', ...args], { ...output, out });
}

/** A database that stays open until this is disposed of. */
interface Source extends AsyncDisposable {
  readonly db: AnyDatabase;
  /** Whether the tables of a part are there. */
  readonly has: (part: string) => boolean;
  readonly hasSchedules: boolean;
  lockBackend(): LockBackend;
}

async function sqlSource(url: string, schema: string | undefined, output: CliOutput): Promise<Source> {
  const { database: db, close } = await openDatabase(url, { schema, connections: 4 });
  const parts = Object.entries(tablesOf(db.dialect));
  const behind = await withDeadline(systemRuntime, CHECK, (signal) =>
    missingMigrations(db, parts, signal),
  ).catch(closing(close));
  const old = behind.filter((one) => !one.endsWith(' from 1'));
  if (old.length > 0) output.error(`some views may fail, because migrations have not run: ${old.join(', ')}`);
  const has = (part: string): boolean =>
    parts.some(([name]) => name === part) && !behind.includes(`${part} from 1`);
  const leaseRows = db.dialect === 'postgres' ? postgresLeaseRows : mysqlLeaseRows;
  const hasSchedules = !behind.some((one) => one.startsWith('outbox '));
  return {
    db,
    has,
    hasSchedules,
    lockBackend: () => leaseRows(db as SqlDatabase),
    [Symbol.asyncDispose]: close,
  };
}

async function mongoSource(url: string, schema: string | undefined): Promise<Source> {
  const { openMongo, refuseEmpty } = await import('./open-mongo.js');
  const opened = await openMongo(url, { schema });
  const db = opened.database;
  await refuseEmpty(db).catch(closing(() => opened[Symbol.asyncDispose]()));
  return {
    ...opened,
    db,
    has: () => true,
    hasSchedules: true,
    lockBackend: () => storesOf(db).lockBackend(),
  };
}

/** Closes a database before an error is thrown on. */
function closing(close: () => PromiseLike<void>): (error: unknown) => Promise<never> {
  return async (error) => {
    await close();
    throw error;
  };
}

/** Resolves at the first SIGINT or SIGTERM. A second one ends the process as usual. */
function interruption(): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      process.off('SIGINT', end).off('SIGTERM', end);
      resolve();
    };
    process.on('SIGINT', end).on('SIGTERM', end);
  });
}
