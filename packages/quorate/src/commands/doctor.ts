import { describeError, errorCode, QuorateError, systemRuntime } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import { type CliCommand, type CliOutput, DATABASE_OPTIONS, runCli } from '@quorate/runtime/internal/cli';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { type Check, databaseChecks, type Finding, finding } from './checks.js';
import { clientTimeouts, UNCHECKED_CLIENTS } from './client-timeouts.js';
import { partOption, partsOf } from './parts.js';

const CHECK_TIMEOUT_MS = 10_000;

/** The command `quorate doctor`. Resolves with 1 if a check failed. */
export async function doctor(args: readonly string[], output: CliOutput): Promise<number> {
  const findings: Record<string, Finding> = {};
  const command: CliCommand = {
    summary:
      'Checks servers against what each part needs, and says how to mend them. It changes nothing. Connect as the service does.\n' +
      'A "note" matters only for the parts that it names; a "fail" ends the command with 1.',
    options: {
      ...DATABASE_OPTIONS,
      part: partOption,
      redis: { value: 'URL', help: 'also checks this Redis; needs the package ioredis' },
      clients: {
        value: 'FILE',
        help: 'checks the time-outs of the pools and ioredis clients that this module exports',
      },
    },
    async run({ database = '', schema, part, redis, clients, json }) {
      await using opened = await openDatabase(database, { schema });
      const db = opened.database;
      const checks = databaseChecks(db, partsOf(db.dialect, part));
      // Without an answer every check would say the same.
      await withDeadline(systemRuntime, { timeoutMs: CHECK_TIMEOUT_MS, what: 'the database' }, (signal) =>
        db.query('select 1', undefined, { signal }),
      );
      if (redis !== undefined) checks['eviction'] = () => eviction(redis);
      checks['client time-outs'] = async () =>
        clients === undefined ? UNCHECKED_CLIENTS : clientTimeouts(clients);
      for (const [name, check] of Object.entries(checks)) findings[name] = await attempt(name, check);
      return json === undefined ? Object.entries(findings).map(lineOf).join('\n') : findings;
    },
  };
  const code = await runCli('quorate', { doctor: command }, ['doctor', ...args], output);
  return Object.values(findings).some(({ status }) => status === 'fail') ? 1 : code;
}

async function attempt(name: string, check: Check): Promise<Finding> {
  try {
    return await withDeadline(
      systemRuntime,
      { timeoutMs: CHECK_TIMEOUT_MS, what: `the check of ${name}` },
      check,
    );
  } catch (error) {
    return { status: 'fail', found: describeError(error) };
  }
}

function lineOf([name, { status, found, mend }]: [string, Finding]): string {
  return `${status.padEnd(5)} ${name.padEnd(22)} ${found}${mend === undefined ? '' : `\n${' '.repeat(29)}→ ${mend}`}`;
}

async function eviction(url: string): Promise<Finding> {
  const { Redis } = await import('ioredis').catch((cause: unknown) => {
    if (errorCode(cause)?.endsWith('MODULE_NOT_FOUND') !== true) throw cause;
    throw new QuorateError('DRIVER_MISSING', 'this check needs a driver: npm install ioredis', { cause });
  });
  const redis = new Redis(url, { retryStrategy: () => null, commandTimeout: CHECK_TIMEOUT_MS });
  // The command below fails too.
  redis.on('error', () => undefined);
  try {
    const memory = await redis.info('memory');
    const policy = /^maxmemory_policy:(\S+)/m.exec(memory)?.[1] ?? 'unknown';
    const isLimited = !/^maxmemory:0\s/m.test(memory);
    return finding(
      `maxmemory-policy is ${policy}, ${isLimited ? 'with' : 'without'} a limit`,
      policy === 'noeviction' ? 'ok' : isLimited ? 'fail' : 'note',
      'a full Redis drops held locks and messages: set maxmemory-policy to noeviction',
    );
  } finally {
    redis.disconnect();
  }
}
