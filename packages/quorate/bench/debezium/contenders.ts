// The ways from an outbox to Kafka. Each has a relay in a process of its own.
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { mavenClassPath, recordServer } from '@quorate/testing/bench';
import type { Pool } from 'pg';
import { quorate } from 'quorate';
import { memoryBroker } from 'quorate/brokers';
import { pgDatabase } from 'quorate/sql/pg';

const DEBEZIUM = '3.7.1.Final';
const ARTIFACTS = [
  `io.debezium:debezium-embedded:${DEBEZIUM}`,
  `io.debezium:debezium-connector-postgres:${DEBEZIUM}`,
  'org.slf4j:slf4j-simple:1.7.36',
];
/** A backlog is more than one call of `publish` takes. */
const EVENTS_IN_CALL = 2_000;

/** An empty database and an empty topic. */
interface Stage {
  readonly name: string;
  readonly url: string;
  readonly pool: Pool;
  readonly brokers: readonly string[];
  /** The one that Debezium's router makes of `name`. */
  readonly topic: string;
}

export interface Running {
  readonly relay: ChildProcess;
  /** Stores events in one transaction, and calls `beforeCommit` last in it. */
  readonly commit: (
    events: readonly { key: string; payload: object }[],
    beforeCommit: () => void,
  ) => Promise<void>;
  readonly close: () => unknown;
}

export type Contender = (stage: Stage) => Promise<Running>;

const start = (command: string, args: readonly string[]): ChildProcess =>
  spawn(command, args, { stdio: ['pipe', 'inherit', 'inherit'] });

function debezium(javaFlags: readonly string[], tuning: Readonly<Record<string, string>>): Contender {
  return async ({ name, url, pool, brokers }) => {
    const jars = await mavenClassPath(ARTIFACTS);
    recordServer('debezium', DEBEZIUM);
    const folder = mkdtempSync(join(tmpdir(), 'quorate-debezium-'));
    execFileSync('javac', ['-proc:none', '-cp', jars, '-d', folder, join(import.meta.dirname, 'Relay.java')]);
    await pool.query(`create table outbox (
      id uuid primary key default gen_random_uuid(), aggregatetype text not null, aggregateid text not null, payload jsonb)`);
    const { hostname, port, username, password } = new URL(url);
    const properties = Object.entries({
      name,
      'bootstrap.servers': brokers.join(),
      'connector.class': 'io.debezium.connector.postgresql.PostgresConnector',
      'offset.storage.file.filename': join(folder, 'offsets'),
      'database.hostname': hostname,
      'database.port': port,
      'database.user': username,
      'database.password': password,
      'database.dbname': name,
      'plugin.name': 'pgoutput',
      'slot.name': name,
      'topic.prefix': name,
      transforms: 'outbox',
      'transforms.outbox.type': 'io.debezium.transforms.outbox.EventRouter',
      ...tuning,
    }).map((pair) => pair.join('='));
    const flags = [
      ...javaFlags,
      '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn',
      '-cp',
      jars + delimiter + folder,
    ];
    const db = pgDatabase(pool);
    return {
      relay: start('java', [...flags, 'Relay', ...properties]),
      commit: (events, beforeCommit) =>
        db.transaction(async (tx) => {
          await tx.query(
            'insert into outbox (aggregatetype, aggregateid, payload) select $1::text, * from unnest($2::text[], $3::jsonb[])',
            [name, events.map(({ key }) => key), events.map(({ payload }) => JSON.stringify(payload))],
          );
          beforeCommit();
        }),
      close: () => rmSync(folder, { recursive: true }),
    };
  };
}

function ours({ isLinked }: { readonly isLinked: boolean }): Contender {
  return async ({ url, pool, brokers, topic }) => {
    const link = isLinked ? { service: 'orders', publishes: [topic] } : undefined;
    // The publisher is not started, so it never uses its broker.
    const publisher = await quorate({
      db: pool,
      start: false,
      ...(link && { ...link, broker: memoryBroker() }),
    });
    return {
      relay: start(process.execPath, [
        join(import.meta.dirname, 'relay.mjs'),
        JSON.stringify({ url, brokers, ...link }),
      ]),
      commit: (events, beforeCommit) =>
        publisher.db.transaction(async (tx) => {
          for (let at = 0; at < events.length; at += EVENTS_IN_CALL)
            await publisher.outbox.publish(
              tx,
              events.slice(at, at + EVENTS_IN_CALL).map((event) => ({ topic, ...event })),
            );
          beforeCommit();
        }),
      close: () => publisher.close(),
    };
  };
}

export const CONTENDERS: Readonly<Record<string, Contender>> = {
  Debezium: debezium([], {}),
  'Debezium, tuned': debezium(['-Xmx128m'], { 'poll.interval.ms': '5' }),
  '`quorate({ publishes })`': ours({ isLinked: true }),
  '`createRelay({ publish })`': ours({ isLinked: false }),
};
