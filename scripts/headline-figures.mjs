// The table of figures in the main README, copied from BENCHMARKS.md.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeTable } from './readme-table.mjs';

/** A benchmark, what its figure compares, and the pattern that finds the figure in its section. The first match counts. */
const HEADLINES = [
  [
    'distributed-lock',
    'a lock on Redis, in sequence',
    'the two raw commands',
    /quorate \/redis +│ '\w+' +│ '(.+?)'/,
  ],
  [
    'distributed-lock',
    'a session lock on PostgreSQL, in sequence',
    'the two raw statements',
    /session locks +│ '\w+' +│ '(.+?)'/,
  ],
  [
    'outbox-and-event-sync',
    'a transaction that publishes an event',
    'one that inserts a plain row',
    /'table' +│ '(.+?)'/,
  ],
  [
    'tcc-saga',
    'a saga of three steps, 32 at a time',
    'four bare commits',
    /'@quorate\/tcc-saga' +│ \w+ +│ '(.+?)'/,
  ],
  [
    'raft-core',
    'a durable put with Raft, 64 clients',
    'etcd',
    /64 clients, @quorate\/raft-core +│ '\w+' +│ '(.+?)'/,
  ],
  [
    'transport',
    'a request over TCP, 64 in flight',
    'a bare loop on `node:net`',
    /quorate +│ '.+?' +│ '\S+ \((.+?)\)'/,
  ],
];

const root = join(import.meta.dirname, '..');
const sections = readFileSync(join(root, 'BENCHMARKS.md'), 'utf8').split(/^## /m);

function find(name, pattern) {
  const found = pattern.exec(sections.find((section) => section.startsWith(`${name}\n`)) ?? '');
  if (found === null) throw new Error(`the section ${name} of BENCHMARKS.md has nothing like ${pattern}`);
  return found[1];
}

await writeTable(
  join(root, 'README.md'),
  'figures',
  ['The rate of', 'Against', 'Ratio', 'Commit'],
  HEADLINES.map(([name, subject, against, pattern]) => [
    `[${subject}](BENCHMARKS.md#${name})`,
    against,
    find(name, pattern),
    find(name, /commit (\w+)/),
  ]),
);
