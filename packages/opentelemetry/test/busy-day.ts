// A day on which everything happens that a dashboard or an alert asks about.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atomicCommitEvents } from '@quorate/atomic-commit';
import { createLocks } from '@quorate/distributed-lock';
import { memoryBackend } from '@quorate/distributed-lock/memory';
import { createFileLog } from '@quorate/durable-log/file';
import type { QuorateInstrumentation } from '@quorate/opentelemetry';
import { createOutbox, createRelay, outboxSchema } from '@quorate/outbox';
import { nodeEvents, ReplicatedLogError } from '@quorate/replicated-log';
import { memoryStore as replicaStore, replicate, replicationEvents } from '@quorate/replication-adapters';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { BranchRefused, createCoordinator, memoryStore, saga } from '@quorate/tcc-saga';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import Database from 'better-sqlite3';

const quiet = { onError: () => undefined };
const fail = (): never => {
  throw new Error('down');
};

/** Runs the packages under `instrumentation`. The metrics that are read at each collection need `defer` to run after it. */
export async function busyDay(
  instrumentation: QuorateInstrumentation,
  defer: (cleanUp: () => unknown) => void,
): Promise<void> {
  const file = new Database(':memory:');
  defer(() => file.close());
  const [db, outbox] = [sqliteDatabase(file), createOutbox()];
  await migrate(db, outboxSchema);
  const relay = createRelay({
    db,
    ...quiet,
    maxAttempts: 1,
    publish: { good: () => undefined, bad: fail },
  });
  instrumentation.setConfig({ outbox: () => outbox.status(db), parts: () => ({ relay, later: undefined }) });
  for (const topic of ['good', 'bad'])
    await db.transaction((tx) => outbox.publish(tx, { topic, payload: 1 }));
  await relay.drain();
  await relay.close();

  for (const work of [locks, sagas, nodes, disk]) await work();
  rareFaults();
}

async function locks(): Promise<void> {
  const runtime = createVirtualRuntime();
  const part = createLocks(memoryBackend({ runtime }), { runtime, ...quiet, renew: false });
  await part.using('released', () => undefined);
  await part.acquire('lost');
  await runtime.advance(60_000);
  await part.close();
}

async function sagas(): Promise<void> {
  const runtime = createVirtualRuntime();
  const order = saga<boolean>('order')
    .step('reserve', { run: () => 1, compensate: fail, retry: { compensationAttempts: 1 } })
    .step('pay', {
      run: ({ input }) => input || Promise.reject(new BranchRefused('no')),
      compensate: 'none',
    });
  const coordinator = createCoordinator({
    db: memoryStore({ runtime }),
    runtime,
    ...quiet,
    definitions: [order],
  });
  for (const input of [true, false]) await coordinator.begin(order, { input });
  await coordinator.drain();
  await coordinator.close();
}

async function nodes(): Promise<void> {
  const network = createMemoryNetwork();
  const [a, b] = [createTransport(network.link('a')), createTransport(network.link('b'))];
  await Promise.all([a.start(), b.start()]);
  b.respond('price', ({ body }) => body);
  await a.request('b', 'price', new Uint8Array(1), { timeoutMs: 60_000 });
  const replica = await replicate<number>({
    mode: 'primary',
    members: ['a'],
    transport: a,
    store: replicaStore(),
  });
  await replica.write('key', 1, { timeoutMs: 60_000 });
  await replica.close();
  await Promise.all([a.close(), b.close()]);
}

async function disk(): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-metrics-'));
  const log = createFileLog({ directory });
  await log.load();
  await log.write({ hardState: new Uint8Array(1), entries: [] }, { sync: true });
  await log.close();
  await rm(directory, { recursive: true });
}

/** These take a cluster or two servers, and their packages test that they publish them. Here they enter at the packages' channels. */
function rareFaults(): void {
  const error = new ReplicatedLogError('STORAGE_FAILED', 'the disk is full', { definite: false });
  nodeEvents.trouble.publish({ node: 'a', kind: 'take-snapshot', error, failures: 1 });
  nodeEvents.failed.publish({ node: 'a', error });
  replicationEvents.lostWrites.publish({ group: 'default', node: 'a', count: 1 });
  atomicCommitEvents.heuristic.publish({ id: 't', participant: 'left', outcome: 'commit' });
}
