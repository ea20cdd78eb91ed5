// The table of modes in the manual of @quorate/replication-adapters, generated from the guarantees that it exports.
import { join } from 'node:path';
import { modes } from '@quorate/replication-adapters';
import { writeTable } from './readme-table.mjs';

await writeTable(
  join(import.meta.dirname, '../../docs/replication-adapters/modes.md'),
  'modes',
  ['mode', 'an acknowledged write survives', 'read anomalies', 'in a partition', 'replicas converge'],
  Object.entries(modes).map(([mode, { survives, anomalies, partition, converges }]) => [
    mode,
    survives,
    anomalies,
    partition,
    converges,
  ]),
);
