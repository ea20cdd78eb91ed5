// @tier slow
// A function that a release let take any option warns of an unknown one, and goes on.
import { setImmediate } from 'node:timers/promises';
import { listInDoubt } from '@quorate/atomic-commit/in-doubt';
import { memoryBroker } from '@quorate/brokers';
import { createLocks } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { createMemoryLog } from '@quorate/durable-log';
import { balance, createRing, plan } from '@quorate/hash-ring';
import { createRelay, inboxSchema } from '@quorate/outbox';
import { raftCodec } from '@quorate/raft-core';
import { Simulation } from '@quorate/simulator';
import { migrate } from '@quorate/sql';
import { pgliteDatabase } from '@quorate/sql/pglite';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { memoryStore } from '@quorate/tcc-saga';
import { createMemoryNetwork } from '@quorate/transport';
import { PGlite } from '@electric-sql/pglite';
import Database from 'better-sqlite3';
import { expect, it, onTestFinished } from 'vitest';

const database = () => sqliteDatabase(new Database(':memory:'));
const publish = { mail: () => undefined };

async function warningsOf(work: () => Promise<void>): Promise<string[]> {
  const warnings: string[] = [];
  const note = ({ message }: Error): void => void warnings.push(message);
  process.on('warning', note);
  onTestFinished(() => void process.off('warning', note));
  await work();
  await setImmediate();
  return warnings.filter((message) => message.includes('OPTION_IGNORED'));
}

it.each<[string, (options: object) => unknown]>([
  ['createLocks', (options) => createLocks(memoryBackend(), options).close()],
  ['createMemoryLog', createMemoryLog],
  ['createMemoryNetwork', createMemoryNetwork],
  ['createRing', (options) => createRing(['a'], options)],
  ['memoryBroker', memoryBroker],
  ['memoryStore', memoryStore],
  ['acquiring a lock', (options) => createLocks(memoryBackend()).using('a', options, () => undefined)],
  ['Placement.pick', (options) => createRing(['a']).pick('key', 1, options)],
  ['migrate', (options) => migrate(database(), { ...inboxSchema, ...options })],
  ['SqlDatabase.transaction', (options) => database().transaction(() => Promise.resolve(), options)],
  ['Relay.close', (options) => createRelay({ db: database(), publish }).close(options)],
  ['backoff', (backoff) => createRelay({ db: database(), publish, backoff }).close()],
  ['network', (network) => new Simulation({ seed: 1, network })],
  ['the codec', (options) => raftCodec({ group: 'a', ...options })],
])('%s warns once of an option that it does not have', async (name, make) => {
  const warnings = await warningsOf(async () => {
    for (const options of [{ unset: undefined }, { leasMs: 1 }, { leasMs: 2 }]) await make(options);
  });
  expect(warnings).toEqual([
    expect.stringContaining(`OPTION_IGNORED: leasMs has no effect: ${name} has no such option`),
  ]);
});

it('warns of the options of other kinds of acquisition', async () => {
  await using locks = createLocks(memoryBackend());
  const warnings = await warningsOf(async () => {
    await locks.tryAcquire('a', { waitMs: 100 } as object);
    await locks.acquire('b', { permits: 2 } as object);
  });
  expect(warnings).toEqual([
    expect.stringContaining('tryAcquire never waits'),
    expect.stringContaining('permits has no effect'),
  ]);
});

it('does not warn of valid options where one function calls another', async () => {
  const ring = createRing(['a', 'b']);
  const warnings = await warningsOf(async () => {
    balance(ring, { replicas: 2 });
    plan(ring, ring, { replicas: 2, unavailable: ['a'] });
    await database().transaction(() => Promise.resolve(), { retry: { retries: 1, minMs: 1 } });
  });
  expect(warnings).toEqual([]);
});

it('does not take a database for options', async () => {
  const server = new PGlite();
  onTestFinished(() => server.close());
  const warnings = await warningsOf(async () => {
    expect(await listInDoubt(pgliteDatabase(server))).toEqual([]);
  });
  expect(warnings).toEqual([]);
});
