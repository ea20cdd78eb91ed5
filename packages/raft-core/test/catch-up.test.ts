import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { describe, expect, it } from 'vitest';
import { Cluster } from './node-cluster.js';

const next = { voters: ['a', 'b', 'c', 'd'], learners: [] };

/** A cluster whose log takes a new node about eight seconds to copy, in entries or as a snapshot. */
async function withLongLog(as: string) {
  const c = await Cluster.start({
    machine: () => new KvMachine(),
    latencyMs: 20,
    raft: { maxBytesPerMessage: 100, maxInflightMessages: 1 },
    node: { timeoutMs: 2_000, keepEntries: 0, snapshotChunkBytes: 64, onError: () => undefined },
  });
  const leader = c.log(await c.elected());
  const kv = createKvClient(leader);
  const puts = Array.from({ length: 200 }, (_, at) =>
    kv.put(String(at), 'x'.repeat(100), { timeoutMs: 60_000 }),
  );
  await c.settled(Promise.all(puts));
  if (as === 'a snapshot') await c.settled(leader.snapshot());
  return { c, leader };
}

async function slowToCopy(as: string) {
  const { c, leader } = await withLongLog(as);
  const fresh = await c.up('d');
  await c.runtime.advance(200);
  return { c, leader, fresh };
}

describe.each(['entries', 'a snapshot'])('a new node that copies %s', (as) => {
  it("votes only when it has the log, however long that takes beyond the node's timeoutMs", async () => {
    const { c, leader, fresh } = await slowToCopy(as);
    const [{ commit }, from] = [leader.status(), c.runtime.monotonic()];
    const change = leader.changeMembership(next);
    await c.runtime.runUntil(() => leader.status().membership.voters.includes('d'), 60_000);
    expect(fresh.status().commit).toBeGreaterThanOrEqual(commit);
    expect(c.runtime.monotonic() - from).toBeGreaterThan(4_000);
    expect(await c.settled(change)).toEqual(next);
  });

  it('also catches up first if it connects shortly after the call', async () => {
    const { c, leader } = await withLongLog(as);
    const { commit } = leader.status();
    const change = leader.changeMembership(next);
    await c.runtime.advance(200);
    const fresh = await c.up('d');
    await c.runtime.runUntil(() => leader.status().membership.voters.includes('d'), 60_000);
    expect(fresh.status().commit).toBeGreaterThanOrEqual(commit);
    expect(await c.settled(change)).toEqual(next);
  });

  it("stays a learner after the caller's timeoutMs, and the error says so", async () => {
    const { c, leader } = await slowToCopy(as);
    await expect(c.settled(leader.changeMembership(next, { timeoutMs: 1_000 }))).rejects.toMatchObject({
      code: 'TIMEOUT',
      definite: false,
      message: expect.stringContaining('d may still be among the learners') as string,
    });
    expect(leader.status().membership).toEqual({ voters: ['a', 'b', 'c'], learners: ['d'] });
    expect(await c.settled(leader.changeMembership(next))).toEqual(next);
  });

  it('is given up when the copy stands still', async () => {
    const { c, leader } = await slowToCopy(as);
    const change = leader.changeMembership(next);
    await c.runtime.advance(1_000);
    c.isolate('d');
    await expect(c.settled(change)).rejects.toMatchObject({ code: 'TIMEOUT', definite: false });
  });
});

it('an invalid membership adds no learner, and a follower names the leader', async () => {
  const c = await Cluster.start({ machine: () => new KvMachine() });
  const id = await c.elected();
  await c.runtime.advance(200);
  const twice = c.log(id).changeMembership({ voters: ['a', 'a', 'd'], learners: [] });
  await expect(c.settled(twice)).rejects.toMatchObject({ code: 'CONFIG_INVALID', definite: true });
  expect(c.log(id).status().membership.learners).toEqual([]);
  const [follower = ''] = c.others(id);
  await expect(c.settled(c.log(follower).changeMembership(next))).rejects.toThrow(`call the leader, "${id}"`);
});
