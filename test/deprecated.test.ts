// Names and options of earlier releases that need no server. The others are in integration/deprecated.test.ts.
import { createLocks, type ClaimCall, type LockBackend } from '@quorate/distributed-lock';
import { lockConformance } from '@quorate/distributed-lock/conformance';
import { memoryCapabilities, memoryLockSpace } from '@quorate/distributed-lock/memory';
import { replicatedLockSpace } from '@quorate/distributed-lock/replicated-log';
import * as storage from '@quorate/durable-log';
import * as ring from '@quorate/hash-ring';
import * as clocks from '@quorate/logical-clocks';
import { fileBoundStore } from '@quorate/logical-clocks/file';
import * as outbox from '@quorate/outbox-and-event-sync';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import * as firstLocks from '@quorate/replicated-log/lock';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { pruneInBatches } from '@quorate/sql';
import { DefinitionMismatchError } from '@quorate/tcc-saga';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { conformance } from '@quorate/transport/conformance';
import { expect, it } from 'vitest';

const claimOf = (key: string, owner: string, leaseMs: number) =>
  ({ key, owner, leaseMs, mode: 'exclusive', permits: 1, total: 1, wait: true }) as const;

it('the single event exports are the channels of today', () => {
  const pairs = [
    [storage.groupCommitted, storage.storageEvents.groupCommitted],
    [storage.tailRepaired, storage.storageEvents.tailRepaired],
    [storage.storageFailed, storage.storageEvents.storageFailed],
    [ring.membershipEvents, ring.ringEvents.membership],
    [ring.nodeRefusedEvents, ring.ringEvents.nodeRefused],
    [ring.listenerFailedEvents, ring.ringEvents.listenerFailed],
    [clocks.hlcPersistFailed, clocks.clockEvents.persistFailed],
    [outbox.relaySettled, outbox.outboxEvents.settled],
    [outbox.relayFailed, outbox.outboxEvents.failed],
    [outbox.relayLeases, outbox.outboxEvents.leases],
    [outbox.relayErrors, outbox.outboxEvents.error],
  ];
  for (const [alias, channel] of pairs) expect(alias).toBe(channel);
});

it('fileBoundStore is still in the root entry', () => {
  expect(clocks.fileBoundStore).toBe(fileBoundStore);
});

it('the machine of @quorate/replicated-log/lock carries the locks of today', async () => {
  const runtime = createVirtualRuntime({ seed: 1 });
  const scenario = async (): Promise<void> => {
    const machine = new firstLocks.LockMachine();
    const transport = createTransport(createMemoryNetwork({ runtime }).link('a'), { runtime });
    await transport.start();
    const membership = { voters: ['a'], learners: [] };
    const log = await startNode({
      core: (recovered, seed) => createRaft({ id: 'a', membership, recovered, seed }),
      codec: raftCodec({ group: 'locks' }),
      transport,
      storage: storage.createMemoryLog(),
      stateMachine: machine,
    });
    for await (const { role } of log.watch()) if (role === 'leader') break;
    const keeper = firstLocks.keepLeases({ log, machine, runtime });
    await log.propose(
      firstLocks.encodeLockCommand({ type: 'claim', request: claimOf('job', 'dead', 1_000) }),
    );
    expect(machine.query({ key: 'job' }).holders).toMatchObject([{ owner: 'dead', fence: 1 }]);
    await sleep(runtime, 2_000);
    expect(machine.query({ key: 'job' }).holders).toEqual([]);
    keeper.close();

    const locks = createLocks(replicatedLockSpace({ log, machine, runtime }).backend(), { runtime });
    expect((await locks.acquire('job')).fence).toBe(2);
    await locks.close();
    await log.close();
    await transport.close();
  };
  let isOver = false;
  await Promise.all([scenario().finally(() => (isOver = true)), runtime.runUntil(() => isOver)]);
});

it('the table of @quorate/replicated-log/lock expires all keys at once', () => {
  const table = new firstLocks.LockTable();
  expect(table.nextExpiryMs()).toBeUndefined();
  table.claim(claimOf('a', 'ann', 20), 0);
  table.claim(claimOf('b', 'bob', 10), 0);
  table.claim(claimOf('b', 'eve', 50), 0);
  expect(table.nextExpiryMs()).toBe(10);
  table.expire(20);
  expect([[...table.keys()], table.nextExpiryMs()]).toEqual([['b'], 50]);
  expect(table.takeHandOvers()).toMatchObject([{ key: 'b', owner: 'eve' }]);
});

it('DefinitionMismatchError takes a list of branches', () => {
  expect(new DefinitionMismatchError('id', 'order', 1, ['stock', 'money']).message).toContain('stock money');
});

it.each([
  [{ limit: 5, batchSize: 2 }, [2, 2, 1]],
  [{ limit: 4, batchSize: 2 }, [2, 2]],
  [{ limit: 3 }, [3]],
])('pruning with %o stops at the limit', async (options, expected) => {
  const batches: number[] = [];
  const pruned = await pruneInBatches({ olderThanMs: 0, ...options }, (_, size) => {
    batches.push(size);
    return Promise.resolve(size);
  });
  expect([pruned, batches]).toEqual([options.limit, expected]);
});

it('the conformance kits read limitMs as timeoutMs', () => {
  const kit = {
    name: 'kit',
    runner: { describe() {}, it() {} },
    setup: () => Promise.reject(new Error('unused')),
  };
  expect(() => conformance({ ...kit, limitMs: -7 })).toThrow(/timeoutMs.*-7/);
  expect(() => lockConformance({ ...kit, capabilities: memoryCapabilities, limitMs: -7 })).toThrow(
    /timeoutMs.*-7/,
  );
});

it('a blocking lock backend is told not to wait, and is asked again until the lock is free', async () => {
  const runtime = createVirtualRuntime();
  const space = memoryLockSpace({ runtime });
  const inner = space.backend();
  const waits: number[] = [];
  const blocking: LockBackend = {
    ...inner,
    capabilities: { ...inner.capabilities, waiting: 'blocking' },
    claim(request, call: ClaimCall, watch) {
      waits.push(call.waitMs);
      return inner.claim(request, call, watch);
    },
  };
  await using holder = createLocks(space.backend(), { runtime });
  await using waiter = createLocks(blocking, { runtime });
  const held = await holder.acquire('key');
  let fence: number | undefined;
  void waiter.acquire('key').then((lease) => (fence = lease.fence));
  await runtime.runUntil(() => waits.length > 2);
  expect(fence).toBeUndefined();
  await held.release();
  await runtime.runUntil(() => fence !== undefined);
  expect(new Set(waits)).toEqual(new Set([0]));
});

it('a consensus core without `transferee` in its status hands over to a named node', async () => {
  const runtime = createVirtualRuntime();
  const network = createMemoryNetwork({ runtime });
  const voters = ['a', 'b', 'c'];
  const named: unknown[] = [];
  const settle = async <T>(work: Promise<T>): Promise<T> => {
    let done = false;
    const settled = work.finally(() => (done = true));
    settled.catch(() => undefined);
    await runtime.runUntil(() => done);
    return settled;
  };
  const nodes = await settle(
    Promise.all(
      voters.map(async (id) => {
        const transport = createTransport(network.link(id), { runtime });
        const node = await startNode({
          runtime,
          core(recovered, seed) {
            const core = createRaft({ id, membership: { voters, learners: [] }, recovered, seed });
            const [status, transfer] = [core.status.bind(core), core.transferLeadership.bind(core)];
            return Object.assign(core, {
              status: () =>
                Object.fromEntries(
                  Object.entries(status()).filter(([name]) => name !== 'transferee'),
                ) as ReturnType<typeof status>,
              transferLeadership(to?: string) {
                named.push(to);
                transfer(to);
              },
            });
          },
          codec: raftCodec({ group: 'kv' }),
          transport,
          storage: storage.createMemoryLog(),
          stateMachine: new KvMachine(),
        });
        await transport.start();
        return { id, node, transport };
      }),
    ),
  );
  const leader = () => nodes.find(({ id, node }) => node.status().leader === id);
  await runtime.runUntil(() => nodes.every(({ node }) => node.status().leader !== undefined));
  const next = voters.find((id) => id !== leader()?.id) ?? '';
  await settle(leader()?.node.transferLeadership(next) ?? Promise.resolve());
  expect(leader()?.id).toBe(next);
  for (const { node, transport } of nodes) await settle(node.close().then(() => transport.close()));
  expect(named).toEqual([next]);
});
