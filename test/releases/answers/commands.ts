// The output of commands with `--json`. Those of configuration and naming are in routes.ts.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { main as atomic } from '@quorate/atomic-commit/cli';
import { createFileLog } from '@quorate/durable-log/file';
import { openFlightRecorder } from '@quorate/flight-recorder';
import { main as replay } from '@quorate/flight-recorder/cli';
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox-and-event-sync';
import { main as outbox } from '@quorate/outbox-and-event-sync/cli';
import { postgresBroker, queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { main as log } from '@quorate/replicated-log/cli';
import { KvMachine } from '@quorate/replicated-log/kv';
import { replicate } from '@quorate/replication-adapters';
import { replicationSchema, sqlStore } from '@quorate/replication-adapters/sql';
import { migrate } from '@quorate/sql';
import { main as saga } from '@quorate/tcc-saga/cli';
import { isolated } from '@quorate/testing';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import pg from 'pg';
import { main as program } from 'quorate/cli';
import type { Site } from '../site.js';
import { until } from '../store.js';
import type { Answers, Main } from './answers.js';
import { openPostgres, openSqlite, withMessages, withSagas } from './databases.js';

const quorate: Main = (args, output) => program(args, { program: 'quorate', version: '0', output });

export async function sagas(site: Site, answers: Answers): Promise<void> {
  const { db, url } = openSqlite(site, 'shop');
  await withSagas(site, db);
  const database = `--database ${answers.placeholder('db', url)}`;
  const reads = [
    'list --status running,stuck,completed,compensated',
    ...['done', 'undone', 'stuck'].map((id) => `show --id ${id}`),
  ];
  for (const command of reads) {
    await answers.run(saga, `quorate-saga ${command} ${database}`);
    await answers.run(saga, `quorate-saga ${command} --fields ${database}`);
    await answers.run(quorate, `quorate saga ${command} ${database}`);
  }
  await answers.run(saga, `quorate-saga show --id unknown ${database}`, [1]);
  const orders = [
    'retry --id stuck',
    'compensate --id waiting',
    'skip --id stuck --step pay',
    'rerun --id done --step pay',
  ];
  for (const command of ['export', ...orders, 'migrate'])
    await answers.run(saga, `quorate-saga ${command} ${database}`);

  const file = (name: string, text: string): string => {
    writeFileSync(join(site.folder, name), text);
    return answers.placeholder(name.replace(/\..*/, ''), join(site.folder, name));
  };
  const definitions = file('definitions.mjs', `export const trip = { name: 'trip', version: 1, steps: [] };`);
  await answers.run(
    saga,
    `quorate-saga check --definitions ${definitions} --histories ${file('histories.json', '[]')}`,
  );
}

export async function queues(site: Site, answers: Answers): Promise<void> {
  const { db, url } = openSqlite(site, 'shop');
  await withSagas(site, db);
  await withMessages(db);
  await answers.run(quorate, `quorate queues --database ${answers.placeholder('db', url)}`);
}

/** The name and the entry of a program. */
type Program = readonly [name: string, main: Main];

const OUTBOX: Program = ['quorate-outbox', outbox];

export async function messages(site: Site, answers: Answers, [name, main] = OUTBOX): Promise<void> {
  const { db, url } = openSqlite(site, 'shop');
  const [sent, dead, otherDead] = (await withMessages(db)).map((id, at) =>
    answers.placeholder(`message-${at}`, id),
  );
  for (const command of [
    ...['status', 'list', 'list --published', `show --id ${sent}`, `show --id ${dead}`],
    ...[
      `retry --id ${dead}`,
      `skip --id ${otherDead}`,
      'replay',
      `replay --published --id ${sent}`,
      'migrate',
    ],
  ])
    await answers.run(main, `${name} ${command} --database ${answers.placeholder('db', url)}`);
}

export async function steering(site: Site, answers: Answers, [name, main] = OUTBOX): Promise<void> {
  const { db, url } = openSqlite(site, 'shop');
  await withSagas(site, db);
  await withMessages(db);
  const database = `--database ${answers.placeholder('db', url)}`;
  for (const command of ['pause --topic order', 'paused', 'resume --topic order'])
    await answers.run(main, `${name} ${command} ${database}`);
  await answers.run(saga, `quorate-saga force-end --id stuck --why refunded --by ann ${database}`);
}

export async function groupsAndCopies(
  site: Site,
  answers: Answers,
  [groups, groupsMain] = OUTBOX,
  [tables, tablesMain] = OUTBOX,
): Promise<void> {
  const [source, copy] = [await openPostgres(site), await openPostgres(site)];
  const [from, to] = [answers.placeholder('source', source.url), answers.placeholder('copy', copy.url)];
  const { db } = source;
  for (const set of [outboxSchema, queueSchema]) await migrate(db, set);
  const broker = postgresBroker(db);
  const refuse = (): Promise<void> => Promise.reject(new Error('no such customer'));
  await broker.subscribe(['order'], 'billing', refuse, { retry: { attempts: 1 }, onError: () => undefined });
  await db.transaction((tx) =>
    createOutbox().publish(tx, { topic: 'order', key: 'a', payload: { total: 1 } }),
  );
  await createRelay({ db, publish: broker.publish }).drain();
  await until('the dead letter', async () => (await broker.group('billing').listDead()).length > 0);
  await broker.close();
  for (const command of ['lag', 'dead', 'redrive', 'retire --topics order --force'])
    await answers.run(groupsMain, `${groups} ${command} --group billing --broker ${from}`);

  for (const one of [source, copy])
    await one.db.query('create table product (id int primary key, name text)');
  await db.query(`insert into product values (1, 'tea')`);
  await answers.run(tablesMain, `${tables} sync --from ${from} --to ${to} --tables product`);
  await answers.run(quorate, `quorate sync --from ${from} --to ${to} --tables product --compare`);
}

export async function databases(site: Site, answers: Answers): Promise<void> {
  // A prepared transaction would hold up the replication slots of other tests on a shared server.
  const server = await isolated('postgres', { settings: { max_prepared_transactions: '64' } });
  site.atEnd(() => server.stop());
  const url = answers.placeholder('db', server.url);
  await answers.run(quorate, `quorate migrate --database ${url}`);
  await answers.run(quorate, `quorate doctor --database ${url}`, [0, 1]);
  const client = new pg.Client({ connectionString: server.url });
  await client.connect();
  await client.query('create table account (id int)');
  await client.query(`begin; insert into account values (1); prepare transaction 'forgotten'`);
  await client.end();
  for (const command of ['in-doubt', 'in-doubt --fields', 'resolve --id forgotten --outcome abort'])
    await answers.run(atomic, `quorate-atomic ${command} --databases ${url}`);
}

export async function replicas(site: Site, answers: Answers): Promise<void> {
  const { db, url } = openSqlite(site, 'stock');
  await migrate(db, replicationSchema);
  const transport = createTransport(createMemoryNetwork().link('a'));
  const node = await replicate({
    mode: 'primary',
    members: ['a'],
    transport,
    store: await sqlStore(db),
    timeoutMs: 120_000,
  });
  await node.write('apples', 12);
  await node.close();
  const backups = `--backups ${answers.placeholder('backups', join(site.folder, 'backups'))}`;
  for (const command of ['backup', 'status', 'verify'])
    await answers.run(
      quorate,
      `quorate replica ${command} --database ${answers.placeholder('db', url)} ${backups}`,
    );
  const empty = answers.placeholder('empty', openSqlite(site, 'restored').url);
  await answers.run(quorate, `quorate replica restore --database ${empty} ${backups}`);
}

/** Collects the output of a program that prints on the console. */
function onConsole(main: Main): Main {
  return async (args, output) => {
    const printing = mock.method(console, 'log', output.out);
    try {
      return await main(args, output);
    } finally {
      printing.mock.restore();
    }
  };
}

export async function logs(site: Site, answers: Answers): Promise<void> {
  const [file = '', directory = '', into = ''] = ['a.flight', 'old', 'new'].map((name) =>
    join(site.folder, name),
  );
  const recorder = await openFlightRecorder({ file });
  const transport = createTransport(createMemoryNetwork().link('a'));
  await transport.start();
  const membership = { voters: ['a'], learners: [] };
  const node = await startNode({
    core: (recovered, seed) => recorder.record(createRaft({ id: 'a', membership, recovered, seed })),
    codec: raftCodec({ group: 'golden' }),
    transport,
    storage: createFileLog({ directory, segmentBytes: 4_096 }),
    stateMachine: new KvMachine(),
    tickMs: 5,
  });
  // The leader names its cluster at a later tick, and `inspect` shows that name.
  await until('a named cluster', () => node.status().applied > 0 && node.status().cluster !== undefined);
  await node.snapshot();
  for (const part of [node, transport, recorder]) await part.close();
  const recording = answers.placeholder('recording', file);
  await answers.run(onConsole(replay), `quorate-replay ${recording}`);
  await answers.run(onConsole(quorate), `quorate replay ${recording}`);
  const places = `--directory ${answers.placeholder('old', directory)} --into ${answers.placeholder('new', into)}`;
  await answers.run(log, `quorate-log recover ${places} --id a --others-never-return`);
  await answers.run(log, 'quorate-log inspect --directory <old>');
}
