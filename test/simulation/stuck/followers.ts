// The parts that follow something else: copies, a database behind a log, configuration, registrations and gossip.
import { createLogTransactions, followLog, LogMachine } from '@quorate/atomic-commit/ordered-log';
import { type Backend, openConfig, openNaming } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createMemoryLog } from '@quorate/durable-log';
import { pushSource, startSync } from '@quorate/outbox-and-event-sync/sync';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import type { SqlDatabase } from '@quorate/sql';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { type Datagrams, joinGossip } from '@quorate/transport/gossip';
import type { Patient, Stage, StuckRow } from '../../silence/stuck-days.js';
import {
  database,
  FAILURE,
  fails,
  fine,
  hangs,
  overdue,
  REFUSAL,
  row,
  timeLimit,
  type Work,
} from './scenery.js';

const atOnce: Work = () => Promise.resolve();
const STALLS = { becomes: 'stalled' } as const;

function sync(validate: Work, store: Work) {
  return (stage: Stage): Promise<Patient> => {
    const { runtime, tell: onError, defer } = stage;
    const from = pushSource<number>();
    let done = 0;
    const part = startSync({
      name: 'items',
      from,
      to: { position: () => Promise.resolve(undefined), receive: () => store(stage).then(() => []) },
      validate: () => validate(stage).then(() => undefined),
      quarantine: () => undefined,
      runtime,
      onError,
    });
    defer(() => part.close({ drainMs: 0 }));
    const work = () => from.push({ key: 'key', version: undefined, row: 1 }).then(() => done++);
    return Promise.resolve({ health: () => part.health(), work, done: () => done });
  };
}

/** A follower needs PostgreSQL or MySQL, which have no virtual time. SQLite stands in, with two clauses in its own words. */
async function followingDatabase(stage: Stage) {
  const { db, sqlite, refuse } = await database(stage, []);
  sqlite.exec(`create table tx_log_position (prefix text primary key, log_index int);
    create table tx_log_history (prefix text primary key, client text, log_index int)`);
  const prepare = sqlite.prepare.bind(sqlite);
  const translated = (text: string) =>
    prepare(text.replace('on duplicate key update', 'on conflict do update set').replace(/ for update$/, ''));
  Object.assign(sqlite, { prepare: translated });
  const [query, transaction, session] = [db.query.bind(db), db.transaction.bind(db), db.session.bind(db)];
  return { db: { dialect: 'mysql', query, transaction, session } as unknown as SqlDatabase, refuse };
}

function follower(apply: Work, write?: string) {
  return async (stage: Stage): Promise<Patient> => {
    const { runtime, tell: onError, defer } = stage;
    const { db, refuse } = await followingDatabase(stage);
    const transport = createTransport(createMemoryNetwork({ runtime }).link('a'), { runtime });
    defer(() => transport.close({ drainMs: 0 }));
    await transport.start();
    const machine = new LogMachine();
    const log = await startNode({
      core: (recovered, seed) =>
        createRaft({ id: 'a', recovered, seed, membership: { voters: ['a'], learners: [] } }),
      codec: raftCodec({ group: 'test' }),
      transport,
      storage: createMemoryLog(),
      stateMachine: machine,
    });
    defer(() => log.close({ drainMs: 0 }));
    const part = followLog({
      machine,
      db,
      prefix: 'a/',
      runtime,
      onError,
      apply: () => apply(stage).then(() => undefined),
    });
    defer(() => part.close({ drainMs: 0 }));
    const transactions = createLogTransactions({ log, runtime });
    let done = 0;
    async function work(): Promise<void> {
      const { index } = await transactions.transact((tx) => {
        tx.put('a/1', 1);
        return Promise.resolve();
      });
      await part.reached(index);
      done++;
    }
    return { health: () => part.health(), work, done: () => done, ...refuse(write) };
  };
}

/** The schema of the service does `check` for each value. That of the publisher accepts all. */
function config(check: Work) {
  return async (stage: Stage): Promise<Patient> => {
    const { runtime, tell, defer } = stage;
    const backend = memoryBackend({ runtime });
    async function open(work: Work, onError: Stage['tell']) {
      const validate = (value: unknown) => work(stage).then(() => ({ value: Number(value ?? 0) }));
      const count = { '~standard': { version: 1, vendor: 'test', validate } } as const;
      const one = await openConfig({ backend, namespace: 'shop', schemas: { count }, runtime, onError });
      defer(() => one.close({ drainMs: 0 }));
      return one;
    }
    const [part, publisher] = [await open(check, tell), await open(atOnce, () => undefined)];
    let sent = 0;
    const work = () => publisher.publish({ count: ++sent });
    return { health: () => part.health(), work, done: () => part.get('count') };
  };
}

function naming(fault: 'refusal' | 'rival') {
  return async ({ runtime, tell: onError, defer, isBad }: Stage): Promise<Patient> => {
    const direct = memoryBackend({ runtime });
    let done = 0;
    const guarded = <T>(write: () => Promise<T>): Promise<T> =>
      fault === 'refusal' && isBad()
        ? Promise.reject(new Error('disk is full'))
        : write().finally(() => done++);
    const backend: Backend = {
      ...direct,
      publish: (...args) => guarded(() => direct.publish(...args)),
      renew: (...args) => guarded(() => direct.renew(...args)),
    };
    const part = await openNaming({ backend, runtime, onError });
    const other = await openNaming({ backend: direct, runtime, onError: () => undefined });
    defer(() => Promise.all([part.close({ drainMs: 0 }), other.close({ drainMs: 0 })]));
    const instance = { id: 'one', address: 'stock-1' };
    await part.register('stock', instance);
    const rival = { spoil: () => other.register('stock', instance), cure: () => other.close() };
    return {
      health: () => part.health(),
      work: () => Promise.resolve(),
      done: () => done,
      ...(fault === 'rival' && rival),
    };
  };
}

/** On the bad day the packets of node a are garbled, as if it had another secret. */
async function gossip({ runtime, tell, defer, isBad }: Stage): Promise<Patient> {
  const receivers = new Map<string, (from: string, bytes: Uint8Array) => void>();
  const datagrams = (address: string): Datagrams => ({
    maxBytes: 1_400,
    start: (receive) => (receivers.set(address, receive), Promise.resolve(address)),
    send(to, bytes) {
      const sent = isBad() ? bytes.toReversed() : bytes;
      runtime.setTimer(1, () => receivers.get(to)?.(address, sent));
    },
    close: () => Promise.resolve(void receivers.delete(address)),
  });
  async function join(self: string, onError: Stage['tell']) {
    const [clusterId, seeds, auth] = ['test', ['b:1'], { secret: 'a secret that is long enough for gossip' }];
    const node = await joinGossip({
      self,
      clusterId,
      seeds,
      auth,
      datagrams: datagrams(`${self}:1`),
      runtime,
      onError,
    });
    defer(() => node.close());
    return node;
  }
  await join('b', () => undefined);
  const part = await join('a', tell);
  let done = 0;
  const work = () => Promise.resolve((done += part.members().length - 1));
  return { health: () => part.health(), work, done: () => done };
}

const CALLBACK_HANGS = { ...overdue(/CALLBACK_HANGS/), ...STALLS };

export const rows: StuckRow[] = [
  row('Sync', 'the target refuses', { ...FAILURE, ...STALLS }, sync(atOnce, fails)),
  row('Sync', 'the target hangs', { ...timeLimit(30_000), ...STALLS }, sync(atOnce, hangs)),
  row('Sync', 'validate hangs', CALLBACK_HANGS, sync(hangs, atOnce)),
  row('LogFollower', 'apply hangs', CALLBACK_HANGS, follower(hangs)),
  row(
    'LogFollower',
    'its position cannot be stored',
    { ...REFUSAL, ...STALLS },
    follower(fine, 'update on tx_log_position'),
  ),
  row('Config', 'a schema refuses the new value', FAILURE, config(fails)),
  row('Config', 'a schema hangs', { ...timeLimit(30_000), ...STALLS }, config(hangs)),
  row('Naming', 'the registry refuses writes', { ...REFUSAL, ...STALLS }, naming('refusal')),
  row(
    'Naming',
    'another process takes its id',
    { ...overdue(/CONFIG_CONFLICT/), withinMs: 1_000 },
    naming('rival'),
  ),
  row('Gossip', 'the others refuse its packets', { ...overdue(/MEMBERS_MISSING/), withinMs: 30_000 }, gossip),
];
