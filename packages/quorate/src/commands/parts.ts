import { decisionSchema } from '@quorate/atomic-commit';
import { followerSchema } from '@quorate/atomic-commit/ordered-log';
import { configSchema } from '@quorate/config-and-naming/postgres';
import { sqlLogSchema } from '@quorate/durable-log/sql';
import { queueSchema } from '@quorate/brokers/postgres';
import { syncSchema } from '@quorate/table-sync';
import { replicationSchema } from '@quorate/replication-adapters/sql';
import { choiceOption } from '@quorate/runtime';
import type { CliOption } from '@quorate/runtime/internal/cli';
import type { MigrationSet } from '@quorate/sql';
import { TABLES } from '../tables.js';

/** The tables that `quorate()` does not make. */
const FURTHER = {
  queue: queueSchema,
  sync: syncSchema,
  decisions: decisionSchema,
  followers: followerSchema,
  config: configSchema,
  log: sqlLogSchema,
  replication: replicationSchema,
};

/** The flag `--part`. */
export const partOption: CliOption = {
  value: 'LIST',
  kind: 'list',
  help: `by default ${Object.keys(TABLES).join(',')}; also ${Object.keys(FURTHER).join(',')}`,
};

/** The tables of the parts that `--part` names, by part. */
export function partsOf(list: string | undefined): [string, MigrationSet][] {
  if (list === undefined) return Object.entries(TABLES);
  const all = { ...TABLES, ...FURTHER };
  const names = list.split(',').map((name) => choiceOption('--part', name.trim(), Object.keys(all)));
  return Object.entries(all).filter(([name]) => names.includes(name));
}
