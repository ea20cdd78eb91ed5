import { columns } from '@quorate/outbox/internal';
import { QuorateError, type QueueStatus } from '@quorate/runtime';
import {
  type CliCommand,
  type CliOutput,
  DATABASE_OPTIONS,
  oneLine,
  runCli,
} from '@quorate/runtime/internal/cli';
import { createCoordinator } from '@quorate/tcc-saga';
import { openSource, queuesOf } from './source.js';

const STATES = ['ready', 'running', 'retrying', 'blocked', 'paused', 'scheduled', 'failed', 'stuck'] as const;

/** The command `quorate queues`. */
export function queues(args: readonly string[], output: CliOutput): Promise<number> {
  const command: CliCommand = {
    summary:
      'Shows what is waiting in each topic, task, saga and schedule, and why. It reads the tables alone.',
    options: { ...DATABASE_OPTIONS },
    async run({ database = '', schema, json }) {
      await using source = await openSource(database, schema, output);
      const { stores, has } = source;
      if (!has('outbox') && !has('sagas'))
        throw new QuorateError(
          'SCHEMA_MISSING',
          'this database has no tables of sagas or an outbox; check --database and --schema',
        );
      await using coordinator = has('sagas') ? createCoordinator(stores.on) : undefined;
      const rows = await queuesOf(source, coordinator).queues();
      return json === undefined ? tableOf(rows) : { queues: rows };
    },
  };
  return runCli('quorate', { queues: command }, ['queues', ...args], output);
}

function tableOf(rows: readonly QueueStatus[]): string {
  if (rows.length === 0) return 'no queue has work, and no process runs';
  const cells = rows.map(({ counts, oldestDueMs, ...row }) => ({
    ...counts,
    ...{ kind: row.kind, name: row.name, status: row.status, reason: row.reason },
    oldest: oldestDueMs === 0 ? '' : `${String(Math.round(oldestDueMs / 1_000))} s`,
  }));
  const notes = rows.flatMap(({ kind, name, status, atLeast, detail = '', cure = '' }) => [
    ...(status === 'degraded' ? [`The ${kind} ${JSON.stringify(name)} has ${detail}. ${cure}`] : []),
    ...(atLeast ? [`Counting the ${kind} ${JSON.stringify(name)} stopped early, so it may have more.`] : []),
  ]);
  return [
    columns(cells, ['kind', 'name', ...STATES, 'oldest', 'status', 'reason']),
    ...notes.map(oneLine),
  ].join('\n');
}
