// @tier slow
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { errorCode, sleep } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { Cluster, type ClusterOptions } from './node-cluster.js';

/** A cluster in which one follower is down while the leader takes five writes of 1 kB a second. */
async function underLoad(options: Partial<ClusterOptions<never, never, never>>) {
  const received = new Map<string, number>();
  const delays = new Map<string, number>();
  const c = await Cluster.start({
    ...(options as object),
    machine: () => new KvMachine(),
    link(link, runtime) {
      const send = link.send.bind(link);
      link.send = (to, frame) => {
        received.set(to, (received.get(to) ?? 0) + frame.length);
        const [delayMs, copy] = [delays.get(to), new Uint8Array(frame)];
        if (delayMs === undefined) return send(to, frame);
        runtime.setTimer(delayMs, () => void send(to, copy));
        return 'queued';
      };
      return link;
    },
  });
  const leader = c.log(await c.elected());
  const [slow = ''] = c.others(leader.id);
  await c.down(slow);
  const load = { isOn: true };
  void (async () => {
    while (load.isOn) {
      createKvClient(leader)
        .put('key', 'x'.repeat(1_000))
        .catch(() => undefined);
      await sleep(c.runtime, 200);
    }
  })();
  await c.runtime.advance(5_000);
  return { c, leader, slow, received, delays, load };
}

/** The follower returns, and each of its restores takes ten seconds. */
async function restoringSlowly(snapshotBytes: number) {
  const node = { snapshotEntries: 10, snapshotBytes, keepEntries: 0, snapshotChunkTimeoutMs: 2_000 };
  const group = await underLoad({ node: { ...node, onError: () => undefined } });
  const { c, slow } = group;
  await c.up(slow);
  const machine = c.members.get(slow)?.machine as KvMachine;
  const restore = machine.restore.bind(machine);
  const restores: number[] = [];
  machine.restore = async (chunks) => {
    restores.push(c.runtime.monotonic());
    await restore(chunks);
    await sleep(c.runtime, 10_000);
  };
  return { ...group, restores };
}

it('a voter whose restore is slow needs one snapshot, and is sent the later entries once', async () => {
  const { c, leader, slow, received, restores } = await restoringSlowly(1_000_000);
  await c.runtime.advance(15_000);
  expect(restores).toHaveLength(1);
  expect(leader.status().commit - c.log(slow).status().applied).toBeLessThan(3);
  // The writes of these 15 seconds have 75 kB.
  expect(received.get(slow)).toBeLessThan(150_000);
  expect(leader.status().last - leader.status().first).toBeLessThan(15);
  await c.close();
});

it('the leader keeps no more than snapshotBytes for a voter that restores', async () => {
  const { c, leader } = await restoringSlowly(15_000);
  await c.runtime.advance(9_000);
  expect(leader.status().last - leader.status().first).toBeLessThan(25);
  await c.close();
});

it('a follower that keeps falling behind is degraded, until it has caught up', async () => {
  const { c, slow, load, delays } = await underLoad({
    raft: { maxBytesPerMessage: 1, maxInflightMessages: 1, electionTicks: 40, heartbeatTicks: 20 },
    node: { onError: () => undefined },
  });
  delays.set(slow, 800);
  const log = await c.up(slow);
  await c.runtime.advance(70_000);
  const { status, lastError } = log.health();
  expect([status, errorCode(lastError)]).toEqual(['degraded', 'NOT_CAUGHT_UP']);
  delays.clear();
  await c.runtime.advance(5_000);
  expect(log.health().status).toBe('working');
  load.isOn = false;
  await c.close();
});
