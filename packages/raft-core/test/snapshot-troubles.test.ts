import { nodeEvents } from '@quorate/replicated-log';
import {
  createKvClient,
  type KvAnswer,
  KvMachine,
  type KvQuery,
  type KvResult,
} from '@quorate/replicated-log/kv';
import { describe, expect, it } from 'vitest';
import { Cluster, type ClusterOptions } from './node-cluster.js';

type KvCluster = Cluster<KvResult, KvQuery, KvAnswer>;

function start(node: ClusterOptions<KvResult, KvQuery, KvAnswer>['node'], latencyMs = 1): Promise<KvCluster> {
  return Cluster.start({ machine: () => new KvMachine(), node: { keepEntries: 0, ...node }, latencyMs });
}

const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });

describe('a snapshot that fails', () => {
  it('for want of room stops nobody: the node says so, and takes it once there is room', async () => {
    const reported: Error[] = [];
    const c = await start({ snapshotEntries: 10, onError: (error) => void reported.push(error) });
    const leader = await c.elected();
    for (const disk of c.disks.values()) disk.snapshotFailure = full;
    const events: unknown[] = [];
    const leave = nodeEvents.trouble.subscribe((event) => events.push(event));
    const kv = createKvClient(c.log(leader));
    for (let count = 0; count < 40; count++) await c.settled(kv.put('k', String(count)));
    const [trouble, ...more] = c.log(leader).status().troubles;
    expect(trouble).toMatchObject({ kind: 'take-snapshot', error: full });
    expect(more).toEqual([]);
    expect(reported[0]).toMatchObject({
      code: 'BACKGROUND_FAILURE',
      message: expect.stringContaining('could not write a snapshot') as string,
      cause: full,
    });
    expect(events).toContainEqual(expect.objectContaining({ node: leader, kind: 'take-snapshot' }));
    await expect(c.settled(c.log(leader).snapshot())).rejects.toBe(full);
    for (const disk of c.disks.values()) disk.snapshotFailure = undefined;
    await c.runtime.advance(120_000);
    await c.settled(kv.put('k', 'last'));
    await c.runtime.advance(1_000);
    expect(c.disks.get(leader)?.snapshotIndex).toBeGreaterThan(40);
    expect(c.log(leader).status().troubles).toEqual([]);
    leave();
    await c.close();
  });

  it('to be read is replaced by another, so that a peer that is far behind gets one', async () => {
    const c = await start({ snapshotEntries: 1_000 });
    const leader = await c.elected();
    const [behind = ''] = c.others(leader);
    await c.down(behind);
    const kv = createKvClient(c.log(leader));
    for (let count = 0; count < 20; count++) await c.settled(kv.put('k', String(count)));
    const disk = c.disks.get(leader);
    if (disk === undefined) throw new Error('no disk');
    disk.damagedSnapshot = await c.settled(c.log(leader).snapshot());
    await c.up(behind);
    await c.runtime.runUntil(() => c.log(leader).status().troubles.length > 0, 60_000);
    expect(c.log(leader).status().troubles).toMatchObject([
      { kind: 'send-snapshot', peer: behind, error: { code: 'CORRUPT_LOG' } },
    ]);
    await c.settled(kv.put('k', 'last'));
    await c.runtime.runUntil(() => c.log(behind).status().applied === c.log(leader).status().commit, 60_000);
    await c.runtime.runUntil(() => c.log(leader).status().troubles.length === 0, 60_000);
    await c.close();
  });
});

describe('a peer that is far behind', () => {
  it.for([
    ['the log is compacted many times', { snapshotEntries: 50 }],
    ['the log grows by more than snapshotBytes', { snapshotBytes: 8_000 }],
  ] as const)('catches up also where %s while its snapshot travels', async ([, options]) => {
    const c = await start({ ...options, snapshotChunkBytes: 4_096 }, 25);
    const leader = await c.elected();
    const [behind = ''] = c.others(leader);
    await c.down(behind);
    const kv = createKvClient(c.log(leader));
    for (let count = 0; count < 60; count++)
      await c.settled(kv.put(`large-${String(count)}`, 'x'.repeat(4_000)));
    await c.up(behind);
    const load = { ends: false };
    const loaded = (async () => {
      while (!load.ends) await Promise.all(Array.from({ length: 25 }, () => kv.put('small', 'x')));
    })();
    const snapshots = c.disks.get(leader)?.snapshotIndex ?? 0;
    const gap = (): number => c.log(leader).status().commit - c.log(behind).status().applied;
    await c.runtime.runUntil(() => gap() < 60, 60_000);
    expect((c.disks.get(leader)?.snapshotIndex ?? 0) - snapshots).toBeGreaterThan(100);
    load.ends = true;
    await c.settled(loaded);
    await c.close();
  });
});
