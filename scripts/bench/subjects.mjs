// What `npm run bench` measures, and which of the figures are repeated.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** npm runs the scripts in the root of the workspace. */
export const root = process.cwd();

export function readJson(path) {
  return existsSync(join(root, path)) ? JSON.parse(readFileSync(join(root, path), 'utf8')) : undefined;
}

/** Scripts `bench:NAME` that have a section of their own, by package. */
const FURTHER = {
  'distributed-lock': ['postgres-locks'],
  'outbox-and-event-sync': ['members', 'sync-load', 'sync', 'sync-reload', 'costs'],
  'raft-core': ['durable-puts'],
  'replication-adapters': ['backup'],
};

/** Each package or example with a script `bench`, and its further scripts. */
export const subjects = ['packages', 'examples']
  .flatMap((parent) =>
    readdirSync(join(root, parent)).map((name) => ({ name, folder: `${parent}/${name}`, script: 'bench' })),
  )
  .filter(({ folder }) => readJson(`${folder}/package.json`)?.scripts?.bench !== undefined)
  .flatMap((one) => [
    one,
    ...(FURTHER[one.name] ?? []).map((name) => ({ ...one, name, script: `bench:${name}` })),
  ]);

/** Tables that help to tune the code but decide nothing for a user. They stay in the data, and off the page. */
export const DETAILS =
  /^(?!postgres).*on one CPU and clients on another|^(merge|compare), (3|128) |^allocated by|again and again|^Draining$|^Behind a snapshot/;

/** The figures of the main README. The table of each gets a chart of that column. */
export const HEADLINES = [
  {
    subject: 'distributed-lock',
    what: 'a lock on Redis, in sequence',
    against: 'the two raw commands',
    table: /^acquire and release, in sequence/,
    row: 'quorate /redis',
    column: 'of the first',
  },
  {
    subject: 'postgres-locks',
    what: 'a session lock on PostgreSQL, in sequence',
    against: 'the two raw statements',
    table: /^postgres: locks, in sequence/,
    row: 'session locks',
    column: 'of the first',
  },
  {
    subject: 'outbox-and-event-sync',
    what: 'a transaction that publishes an event',
    against: 'one that inserts a plain row',
    table: /^Transactions, 1 at/,
    row: 'table',
    column: 'of the first',
  },
  {
    subject: 'tcc-saga',
    what: 'a saga of three steps, 32 at a time',
    against: 'four bare commits',
    table: /^Sagas of three/,
    row: '@quorate/tcc-saga',
    column: 'of the first',
  },
  {
    subject: 'durable-puts',
    what: 'a durable put with Raft, 64 clients',
    against: 'etcd',
    table: /^Three processes/,
    row: '64 clients, @quorate/raft-core',
    column: 'of etcd',
  },
  {
    subject: 'transport',
    what: 'a request over TCP, 64 in flight',
    against: 'a bare loop on `node:net`',
    table: /^bodies of/,
    row: 'quorate',
    column: '64 in flight/s',
  },
];
