import { createLocks } from '@quorate/distributed-lock';
import { leaseRowBackend as mysqlLeaseRows } from '@quorate/distributed-lock/mysql';
import { leaseRowBackend as postgresLeaseRows } from '@quorate/distributed-lock/postgres';
import { createInspector } from '@quorate/inspector';
import { integerOption, QuorateError, randomId, systemRuntime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import { type CliCommand, type CliOutput, DATABASE_OPTIONS, runCli } from '@quorate/runtime/internal/cli';
import type { SqlDatabase } from '@quorate/sql';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { createCoordinator } from '@quorate/tcc-saga';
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
      await using opened = await openDatabase(database, { schema, connections: 4 });
      const db = opened.database;
      const parts = Object.entries(tablesOf(db.dialect));
      const behind = await withDeadline(systemRuntime, CHECK, (signal) =>
        missingMigrations(db, parts, signal),
      );
      const old = behind.filter((one) => !one.endsWith(' from 1'));
      if (old.length > 0)
        output.error(`some views may fail, because migrations have not run: ${old.join(', ')}`);
      const has = (part: string): boolean =>
        parts.some(([name]) => name === part) && !behind.includes(`${part} from 1`);
      const leaseRows = db.dialect === 'postgres' ? postgresLeaseRows : mysqlLeaseRows;
      await using coordinator = has('sagas') ? createCoordinator({ db }) : undefined;
      await using locks = has('locks') ? createLocks(leaseRows(db as SqlDatabase)) : undefined;
      const shown = {
        db,
        runtime: systemRuntime,
        hasOutbox: has('outbox'),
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
  return runCli('quorate', { inspect: command }, ['inspect', ...args], output);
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
