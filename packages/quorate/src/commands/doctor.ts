import { describeError, InvalidOptionError, systemRuntime } from '@quorate/runtime';
import { settleWithin, withDeadline } from '@quorate/runtime/internal';
import {
  type CliCommand,
  type CliOutput,
  DATABASE_OPTIONS,
  oneLine,
  runCli,
  withoutPasswords,
} from '@quorate/runtime/internal/cli';
import type { Dialect } from '@quorate/sql';
import { isMongoUrl, openDatabase } from '@quorate/sql/internal/open-database';
import { type Check, databaseChecks, type Finding } from './checks.js';
import { clientSettings } from './client-settings.js';
import { clientTimeouts, uncheckedClients } from './client-timeouts.js';
import { closeClients, type ExportedClient, exportedClients } from './exported-clients.js';
import { mongoChecks } from './mongo-checks.js';
import { partOption, partsOf } from './parts.js';
import { redisChecks } from './redis-checks.js';

const CHECK_TIMEOUT_MS = 10_000;

/** The command `quorate doctor`. Resolves with 1 if a check failed. */
export async function doctor(args: readonly string[], output: CliOutput): Promise<number> {
  const findings: Record<string, Finding> = {};
  const command: CliCommand = {
    summary:
      'Checks servers against what each part needs, and says how to fix them. It changes nothing. Connect as the service does.\n' +
      'A "note" matters only for the parts that it names; a "fail" ends the command with 1.',
    options: {
      ...DATABASE_OPTIONS,
      part: partOption,
      redis: { value: 'URL', kind: 'address', help: 'also checks this Redis; needs the package ioredis' },
      clients: {
        value: 'FILE',
        help: 'checks the time-outs and settings of the clients that this module exports; those of databases connect',
      },
    },
    async run({ database = '', schema, part, redis, clients, json }) {
      // Without an address, the client would check a server on this machine.
      if (redis === '') throw new InvalidOptionError('--redis', redis, 'a connection URL that is not empty');
      await using opened = await (isMongoUrl(database) ? checksOfMongo : checksOfSql)(database, schema, part);
      const { checks } = opened;
      if (redis !== undefined) Object.assign(checks, redisChecks(redis, CHECK_TIMEOUT_MS));
      let exported: readonly ExportedClient[] = [];
      checks['client time-outs'] = async () =>
        clients === undefined
          ? uncheckedClients(opened.kind)
          : clientTimeouts((exported = await exportedClients(clients)));
      if (clients !== undefined) checks['client settings'] = () => clientSettings(exported);
      for (const [name, check] of Object.entries(checks)) findings[name] = await attempt(name, check, args);
      await settleWithin(systemRuntime, CHECK_TIMEOUT_MS, closeClients(exported));
      return json === undefined ? Object.entries(findings).map(lineOf).join('\n') : findings;
    },
  };
  const code = await runCli('quorate', { doctor: command }, ['doctor', ...args], output);
  return Object.values(findings).some(({ status }) => status === 'fail') ? 1 : code;
}

/** The checks of a database that stays open until this is disposed of. */
interface OpenChecks extends AsyncDisposable {
  readonly kind: Dialect | 'mongodb';
  readonly checks: Record<string, Check>;
}

async function checksOfSql(url: string, schema?: string, part?: string): Promise<OpenChecks> {
  const { database: db, close } = await openDatabase(url, { schema });
  try {
    const checks = databaseChecks(db, partsOf(part));
    // Without an answer every check would say the same.
    await withDeadline(systemRuntime, { timeoutMs: CHECK_TIMEOUT_MS, what: 'the database' }, (signal) =>
      db.query('select 1', undefined, { signal }),
    );
    return { kind: db.dialect, checks, [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

async function checksOfMongo(url: string, schema?: string, part?: string): Promise<OpenChecks> {
  if (part !== undefined) throw new InvalidOptionError('--part', part, 'left out on MongoDB');
  const opened = await (await import('./open-mongo.js')).openMongo(url, { schema });
  return { ...opened, kind: 'mongodb', checks: mongoChecks(opened.database) };
}

async function attempt(name: string, check: Check, args: readonly string[]): Promise<Finding> {
  try {
    return await withDeadline(
      systemRuntime,
      { timeoutMs: CHECK_TIMEOUT_MS, what: `the check of ${name}` },
      check,
    );
  } catch (error) {
    return { status: 'fail', found: withoutPasswords(describeError(error), args) };
  }
}

function lineOf([name, { status, found, mend }]: [string, Finding]): string {
  return `${status.padEnd(5)} ${name.padEnd(22)} ${oneLine(found)}${mend === undefined ? '' : `\n${' '.repeat(29)}→ ${oneLine(mend)}`}`;
}
