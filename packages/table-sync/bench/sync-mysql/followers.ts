// The contenders. Each has a process that lives for the whole run, in which the benchmark starts and stops the following.
import { type ChildProcess, fork, spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { compiled } from '@quorate/testing';
import { mavenClassPath, recordServer } from '@quorate/testing/bench';
import { until } from '../sync-stage.js';
import type { Order } from './process.js';
import { type Database, digestOf, IS_MARIADB, type Server, startMysql } from './stage.js';

const DEBEZIUM = '3.7.1.Final';
const ARTIFACTS = [
  `io.debezium:debezium-embedded:${DEBEZIUM}`,
  `io.debezium:debezium-connector-mysql:${DEBEZIUM}`,
  `io.debezium:debezium-connector-mariadb:${DEBEZIUM}`,
  'org.slf4j:slf4j-simple:1.7.36',
];

export interface Follower extends AsyncDisposable {
  /** The process between the servers. The replica has none. */
  readonly pid?: number | undefined;
  /** The server that stores the rows. Debezium has none. */
  readonly copy?: Server;
  /** The batches that it has stored, if it is ours. */
  readonly batches?: number;
  /** Prepares an empty copy of a database. The other methods then concern this database. */
  choose(database: Database): Promise<void>;
  start(): Promise<void>;
  stop(): Promise<void>;
  /** Resolves once a first load has stored so many rows. The replica has no first load. */
  readonly loaded?: (rows: number) => Promise<void>;
  /** Resolves with its highest marker, once that is at least `marker`. A copy is polled with pauses of `everyMs`. */
  reach(marker: number, everyMs: number): Promise<number>;
  digest(): Promise<string>;
}

const NONE: Database = { name: '', tables: [] };

/** The reports of a process: `stopped`, or its progress. The benchmark fails if the process ends by itself. */
function reportsOf(child: ChildProcess) {
  const events = new EventEmitter();
  const fail = (code: number | null): never => {
    throw new Error(`${child.spawnfile} has ended with ${code}`);
  };
  child.on('exit', fail);
  return {
    emit: (isStopped: boolean) => events.emit(isStopped ? 'stopped' : 'progress'),
    async stopped(): Promise<void> {
      await once(events, 'stopped');
    },
    async until(holds: () => boolean): Promise<void> {
      while (!holds()) await once(events, 'progress');
    },
    async end(ask: () => unknown): Promise<void> {
      child.off('exit', fail);
      ask();
      await once(child, 'exit');
    },
  };
}

async function poll(copy: Server, { name }: Database, marker: number, everyMs: number): Promise<number> {
  const text = `select coalesce(max(id), 0) from ${copy.isPostgres ? '' : `${name}.`}marker`;
  let highest = 0;
  await until(async () => (highest = Number((await copy.query(text))[0])) >= marker, everyMs);
  return highest;
}

/** `profile` names a folder for the CPU profile of the process. */
export async function quorate(source: Server, copy: Server, profile: string | undefined): Promise<Follower> {
  const execArgv = profile === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${profile}`];
  const child = fork(await compiled(join(import.meta.dirname, 'process.ts')), { execArgv });
  const reports = reportsOf(child);
  let [database, received, batches] = [NONE, 0, 0];
  child.on('message', (message) => {
    if (typeof message === 'number') [received, batches] = [message, batches + 1];
    reports.emit(message === 'stopped');
  });
  await reports.stopped();
  return {
    pid: child.pid,
    copy,
    get batches() {
      return batches;
    },
    choose: (chosen) => copy.create((database = chosen)),
    start() {
      received = 0;
      const { tables } = database;
      child.send({ from: source.urlOf(database), to: copy.urlOf(database), tables } satisfies Order);
      return Promise.resolve();
    },
    stop: () => (child.send('stop'), reports.stopped()),
    loaded: (rows) => reports.until(() => received >= rows),
    reach: (marker, everyMs) => poll(copy, database, marker, everyMs),
    digest: () => digestOf(copy, database),
    async [Symbol.asyncDispose]() {
      await reports.end(() => child.disconnect());
      await copy[Symbol.asyncDispose]();
    },
  };
}

/** Follows everything that the source writes from now on. */
export async function replica(source: Server): Promise<Follower> {
  const copy = await startMysql();
  const [version = ''] = await source.query('select version()');
  const isOld = IS_MARIADB || version.startsWith('8.0.');
  const [file, offset] = await source.query(isOld ? 'show master status' : 'show binary log status');
  const place = [
    `host = '127.0.0.1'`,
    `port = ${source.port}`,
    `user = 'root'`,
    `log_file = '${file}'`,
    `log_pos = ${offset}`,
  ];
  const [command, prefix] = IS_MARIADB
    ? ['change master', 'master']
    : ['change replication source', 'source'];
  await copy.query(`${command} to ${place.map((one) => `${prefix}_${one}`).join()}`);
  let database = NONE;
  const hasMarkers = async (): Promise<boolean> =>
    (
      await copy.query(
        `select 1 from information_schema.tables where table_schema = '${database.name}' and table_name = 'marker'`,
      )
    ).length > 0;
  const run = async (statement: string): Promise<void> => {
    await copy.query(statement);
  };
  return {
    copy,
    async choose(chosen) {
      database = chosen;
      await run('start replica');
      await until(hasMarkers);
      await run('stop replica');
    },
    start: () => run('start replica'),
    stop: () => run('stop replica'),
    reach: (marker, everyMs) => poll(copy, database, marker, everyMs),
    digest: () => digestOf(copy, database),
    [Symbol.asyncDispose]: () => copy[Symbol.asyncDispose](),
  };
}

let lastClientId = 100;

/** `tuning` has properties of the connector, each as name=value. */
export async function debezium(source: Server, tuning: readonly string[]): Promise<Follower> {
  const flags = ['-Dorg.slf4j.simpleLogger.defaultLogLevel=error', '-cp', await mavenClassPath(ARTIFACTS)];
  recordServer('debezium', DEBEZIUM);
  const folder = await mkdtemp(join(tmpdir(), 'quorate-debezium-'));
  const child = spawn('java', [...flags, join(import.meta.dirname, 'Consumer.java')], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const reports = reportsOf(child);
  const clientId = ++lastClientId;
  let [database, rows, sum, highest] = [NONE, '0', '0', '0'];
  createInterface(child.stdout).on('line', (line) => {
    if (line !== 'stopped') [rows = '', sum = '', highest = ''] = line.split(' ');
    reports.emit(line === 'stopped');
  });
  await reports.stopped();
  return {
    pid: child.pid,
    choose(chosen) {
      [database, rows, sum, highest] = [chosen, '0', '0', '0'];
      return Promise.resolve();
    },
    start() {
      const properties = Object.entries({
        rows,
        sum,
        name: database.name,
        'connector.class': `io.debezium.connector.${IS_MARIADB ? 'mariadb.MariaDb' : 'mysql.MySql'}Connector`,
        'offset.storage.file.filename': join(folder, `${database.name}.offsets`),
        'schema.history.internal': 'io.debezium.storage.file.history.FileSchemaHistory',
        'schema.history.internal.file.filename': join(folder, `${database.name}.history`),
        'database.hostname': '127.0.0.1',
        'database.port': source.port,
        'database.user': 'root',
        'database.password': '',
        // The other followers do not encrypt either.
        'database.ssl.mode': IS_MARIADB ? 'disable' : 'disabled',
        'database.server.id': clientId,
        'database.include.list': database.name,
        'topic.prefix': database.name,
      }).map((pair) => pair.join('='));
      child.stdin.write(`${[...properties, ...tuning].join('\t')}\n`);
      return Promise.resolve();
    },
    stop: () => (child.stdin.write('\n'), reports.stopped()),
    loaded: (count) => reports.until(() => Number(rows) >= count),
    reach: (marker) => reports.until(() => Number(highest) >= marker).then(() => Number(highest)),
    digest: () => Promise.resolve(`${rows} ${sum}`),
    async [Symbol.asyncDispose]() {
      await reports.end(() => child.stdin.end());
      await rm(folder, { recursive: true });
    },
  };
}
