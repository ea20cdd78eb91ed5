import { InvalidOptionError } from '@quorate/runtime';
import {
  type CliCommand,
  type CliOption,
  type CliOutput,
  FIELDS_OPTION,
  runCli,
} from '@quorate/runtime/internal/cli';
import type { SqlDatabase } from '@quorate/sql';
import { databaseOption } from '@quorate/sql/internal';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { endByHand, endForgotten, listPrepared } from './recovery/forgotten.js';

const databases: CliOption = {
  value: 'URLS',
  kind: 'list',
  required: true,
  env: 'DATABASE_URL',
  help: 'postgres:// and mysql:// connection URLs, separated by commas',
};

const inDoubt: CliCommand = {
  summary:
    'Lists the prepared transactions of all databases, of whatever tool, and what they block.\n' +
    'One that is older than some seconds was forgotten: it holds its locks until somebody ends it.',
  options: { databases, ...FIELDS_OPTION },
  run: ({ databases: urls = '', fields }) =>
    withDatabases(urls, async (all) => {
      const found: Record<string, unknown> = {};
      for (const db of all)
        for (const one of await listPrepared(db))
          found[one.name] = fields === undefined ? one.state : one.fields;
      return found;
    }),
};

const resolve: CliCommand = {
  summary:
    'Ends forgotten prepared transactions.\n' +
    'With --decisions and --name: all of that coordinator, as its table tx_decision says; those without a decision are\n' +
    'rolled back, unless the table is not the one that they began with.\n' +
    'With --id and --outcome: one, by hand. If you choose the other outcome than its coordinator did, the\n' +
    'databases no longer agree.',
  options: {
    databases,
    decisions: { value: 'URL', kind: 'address', help: 'the database of its sqlDecisions' },
    name: {
      value: 'NAME',
      kind: 'filter',
      help: 'the coordinator, as in quorate/NAME/…; others have decisions of their own',
    },
    'older-than-s': {
      value: 'SECONDS',
      kind: 'number',
      help: 'with --decisions: leaves younger ones alone, 60 by default',
    },
    id: { value: 'ID', kind: 'filter', help: 'a transaction as in-doubt lists it' },
    outcome: { value: 'OUTCOME', kind: 'filter', help: 'with --id: commit or abort' },
  },
  run: ({ databases: urls = '', decisions, name = '', id, outcome, 'older-than-s': age = '60' }) =>
    withDatabases(urls, async (all) => {
      if (decisions !== undefined && id === undefined) {
        const olderThanS = Number(age);
        if (!(olderThanS >= 0)) throw new InvalidOptionError('--older-than-s', age, 'a number of seconds');
        return withDatabases(decisions, ([ledger]) =>
          ledger === undefined ? Promise.resolve({}) : endForgotten(all, ledger, name, olderThanS),
        );
      }
      if (id === undefined) throw new InvalidOptionError('--decisions or --id', undefined, 'given');
      if (outcome !== 'commit' && outcome !== 'abort')
        throw new InvalidOptionError('--outcome', outcome, 'commit or abort');
      for (const db of all) {
        const found = (await listPrepared(db)).find(({ name, here }) => name === id && here);
        if (found === undefined) continue;
        await endByHand(db, id, outcome);
        return { [id]: outcome === 'commit' ? 'committed' : 'rolled back' };
      }
      throw new InvalidOptionError('--id', id, 'prepared in one of these databases; see in-doubt');
    }),
};

/** The command `quorate-atomic`. Resolves with the exit code. */
export function main(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli('quorate-atomic', { 'in-doubt': inDoubt, resolve }, args, output);
}

/** Opens databases for as long as `work` takes. Loads only the drivers that are needed. */
async function withDatabases<T>(
  urls: string,
  work: (databases: readonly SqlDatabase[]) => Promise<T>,
): Promise<T> {
  const closing: (() => Promise<unknown>)[] = [];
  try {
    const opened: SqlDatabase[] = [];
    for (const url of urls.split(',').map((one) => one.trim())) {
      const { database, close } = await openDatabase(url, { option: '--databases' });
      closing.push(close);
      opened.push(databaseOption('--databases', database));
    }
    return await work(opened);
  } finally {
    await Promise.all(closing.map((close) => close()));
  }
}
