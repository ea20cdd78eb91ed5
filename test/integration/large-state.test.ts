// @tier slow
// A node with a large state lets the event loop turn while it snapshots, restarts, is backed up and is restored. Everything is in
// memory, so no turn comes from waiting for a disk.
import { setImmediate } from 'node:timers/promises';
import { ConfigMachine, logBackend } from '@quorate/config-and-naming/replicated-log';
import { LockMachine, replicatedLockSpace } from '@quorate/distributed-lock/replicated-log';
import { createMemoryLog, createMemoryMedium, type MemoryMedium } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { founding, startNode, type StateMachine } from '@quorate/replicated-log';
import { createKvClient, KvMachine, kvTransaction } from '@quorate/replicated-log/kv';
import { replicate } from '@quorate/replication-adapters';
import { backup, type BackupStorage, restore, verifyBackup } from '@quorate/replication-adapters/backup';
import { sleep, systemRuntime } from '@quorate/runtime';
import { mostStepsPerTurn } from '@quorate/testing';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { expect, it, onTestFinished } from 'vitest';
import { encodeLockCommand } from '../../packages/distributed-lock/src/core/lock-format.js';

const KEYS = 40_000;
/** Any pass over all keys in one turn takes more. */
const MOST_STEPS = KEYS - 1;
const CALL = { timeoutMs: 200_000 };
const keyOf = (at: number): string => `item/${String((at * 7_919) % KEYS).padStart(24, '0')}`;
const range = (from: number, count: number): number[] => Array.from({ length: count }, (_, at) => from + at);

async function start<R, Q, A>(stateMachine: StateMachine<R, Q, A>, medium = createMemoryMedium()) {
  const transport = createTransport(createMemoryNetwork().link('a'));
  const log = await startNode({
    core: (recovered, seed) => createRaft({ id: 'a', membership: founding(['a']), recovered, seed }),
    codec: raftCodec({ group: 'large' }),
    transport,
    storage: createMemoryLog({ medium }),
    stateMachine,
    snapshotEntries: 1_000_000,
    ...CALL,
  });
  await transport.start();
  onTestFinished(() => log.close().then(() => transport.close()));
  return log;
}

async function inTurns(what: string, work: () => Promise<unknown>): Promise<void> {
  expect.soft(await mostStepsPerTurn(work), what).toBeLessThanOrEqual(MOST_STEPS);
}

async function filledKv(medium?: MemoryMedium) {
  const log = await start(new KvMachine(), medium);
  const value = Buffer.from('\u00011');
  for (let from = 0; from < KEYS; from += 100)
    await log.propose(kvTransaction(range(from, 100).map((at) => ({ type: 'put', key: keyOf(at), value }))));
  // Stores the commit index of the writes before it.
  await createKvClient(log).delete('absent');
  return log;
}

it('replays, snapshots and loads a key-value store in turns, and has every key when it has started', async () => {
  const medium = createMemoryMedium();
  let log = await filledKv(medium);
  for (const from of ['the log', 'a snapshot']) {
    await log.close();
    const machine = new KvMachine();
    await inTurns(`a start from ${from}`, async () => (log = await start(machine, medium)));
    expect(machine.query({ type: 'list', prefix: '', limit: Infinity }).length).toBe(KEYS);
    await inTurns('a snapshot', () => log.snapshot());
  }
});

it('backs up, verifies and restores a replicated store in turns', async () => {
  const files = new Map<string, Uint8Array>();
  const storage: BackupStorage = {
    put: (name, bytes) => setImmediate(void files.set(name, bytes)),
    get: (name) => setImmediate(files.get(name)),
    list: () => setImmediate([...files.keys()]),
    delete: (name) => setImmediate(void files.delete(name)),
  };
  const node = await replicate<number>({ mode: 'consensus', log: await filledKv() });
  await inTurns('a full backup', () => backup(node, storage));
  await node.write(keyOf(5), 2);
  await inTurns('the next backup', () => backup(node, storage));
  await inTurns('a check', async () => expect((await verifyBackup(storage, node)).keys).toBe(KEYS));
  const machine = new KvMachine();
  const log = await start(machine);
  await inTurns('a restore', () => restore(storage, log));
  expect(machine.query({ type: 'list', prefix: 'item/', limit: Infinity }).length).toBe(KEYS);
  expect((await (await replicate({ mode: 'consensus', log })).read(keyOf(5))).value).toBe(2);
});

it('snapshots and loads a table of locks in turns, and ends its leases afterwards', async () => {
  const medium = createMemoryMedium();
  const log = await start(new LockMachine(), medium);
  const claim = (at: number): Uint8Array => {
    const leaseMs = at === KEYS - 1 ? 1 : 3_600_000;
    const request = { key: keyOf(at), owner: 'x', permits: 1, total: 1, leaseMs, wait: false };
    return encodeLockCommand({ type: 'claim', request: { ...request, mode: 'exclusive' } });
  };
  for (let from = 0; from < KEYS; from += 1_000)
    await Promise.all(range(from, 1_000).map((at) => log.propose(claim(at))));
  await inTurns('a snapshot', () => log.snapshot());
  await log.close();
  const machine = new LockMachine();
  await inTurns('a start', async () => {
    replicatedLockSpace({ log: await start(machine, medium), machine });
    while (machine.query({ key: keyOf(KEYS - 1) }).holders.length > 0) await sleep(systemRuntime, 10);
  });
  expect([...machine.claims()].length).toBe(KEYS - 1);
});

it('snapshots and loads a configuration whose keys expire in turns', async () => {
  const [medium, first, second] = [createMemoryMedium(), new ConfigMachine(), new ConfigMachine()];
  const log = await start(first, medium);
  const backend = logBackend({ log, machine: first });
  for (let from = 0; from < KEYS; from += 50)
    await backend.publish(
      range(from, 50).map((at) => ({ key: keyOf(at), value: '1', ttlMs: 7_200_000 - at })),
    );
  await inTurns('a snapshot', () => log.snapshot());
  await log.close();
  await inTurns('a start', () => start(second, medium));
  expect(second.query({ prefix: '' }).entries.length).toBe(KEYS);
  expect(second.nextTimeMs()).toBe(first.nextTimeMs());
});
