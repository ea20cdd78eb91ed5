// The table of backends in the README of @quorate/config-and-naming, generated from their capabilities.
import { join } from 'node:path';
import { backendCapabilities } from '@quorate/config-and-naming';
import { writeTable } from './readme-table.mjs';

/** How each one is made, when it loses a publish, and who can publish in a partition. */
const NOTES = {
  postgres: ['postgresBackend(db)', 'an asynchronous standby takes over', 'those that reach the primary'],
  'replicated-log': ['logBackend({ log, machine })', 'a majority loses its disks', 'the majority'],
  etcd: ['etcdBackend(client)', 'a majority loses its disks', "those that reach etcd's majority"],
  redis: [
    'redisBackend(client)',
    'a replica takes over, or Redis had not saved it',
    'those that reach a primary',
  ],
  broadcast: ['broadcastBackend(transport)', 'a concurrent one wins, or all services stop', 'all'],
  memory: ['memoryBackend()', 'the process ends', 'there is only one'],
};

await writeTable(
  join(import.meta.dirname, '../../packages/config-and-naming/README.md'),
  'backends',
  [
    'Backend',
    'Consistency',
    'Durable',
    'Watching',
    'A publish can be lost when',
    'Publishers in a partition',
  ],
  Object.entries(backendCapabilities).map(([subpath, { consistency, durable, watching }]) => {
    const [call, ...faults] = NOTES[subpath];
    return [`\`${call}\` of \`/${subpath}\``, consistency, durable ? 'yes' : 'no', watching, ...faults];
  }),
);
