import { recoverLog } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { describe, expect, it } from 'vitest';
import { Cluster } from './node-cluster.js';
import { Disk } from './node-disk.js';

type Kv = Awaited<ReturnType<typeof start>>;

/** A cluster in which `owner` has the value given, and whose members know each other. */
async function start(owner: string, seed: number) {
  const c = await Cluster.start({ machine: () => new KvMachine(), seed, node: { onError: () => undefined } });
  await c.settled(createKvClient(c.log(await c.elected())).put('owner', owner));
  await c.runtime.advance(1_000);
  return c;
}

async function ownerAt(c: Kv, id: string, level: 'stale' | 'linearizable' = 'linearizable') {
  const item = await c.settled(createKvClient(c.log(id)).get('owner', { level }));
  return Buffer.from(item?.value ?? []).toString();
}

/** Gives a member the medium of another disk. */
function swap(c: Kv, id: string, disk: Disk | undefined): void {
  c.disks.set(id, Object.assign(new Disk(c.runtime), { medium: disk?.medium }));
}

async function restart(c: Kv): Promise<void> {
  await c.close();
  for (const id of ['a', 'b', 'c']) await c.up(id);
}

describe('the identity of a cluster', () => {
  it('is the same on all members and after a restart, and differs from that of another cluster', async () => {
    const [c, other] = [await start('us', 1), await start('them', 2)];
    const { cluster } = c.log('a').status();
    expect(cluster).toMatch(/^[\da-f]{32}$/);
    expect(other.log('a').status().cluster).not.toBe(cluster);
    await restart(c);
    expect(['a', 'b', 'c'].map((id) => c.log(id).status().cluster)).toEqual([cluster, cluster, cluster]);
  });

  it("refuses a member on another cluster's log, and erases neither log", async () => {
    const [c, other] = [await start('us', 1), await start('them', 2)];
    for (let times = 0; times < 3; times++) {
      await restart(other);
      await other.elected();
    }
    expect(other.log('c').status().term).toBeGreaterThan(c.log('c').status().term);
    await Promise.all([c.close(), other.close()]);
    const own = c.disks.get('c');
    swap(c, 'c', other.disks.get('c'));
    await c.up('c');
    await c.up('a');
    await c.runtime.advance(3_000);
    // One against one: neither can know that it is right.
    expect(c.leader()).toBeUndefined();
    await expect(ownerAt(c, 'a', 'stale')).rejects.toMatchObject({ code: 'FOREIGN_LOG' });

    await c.up('b');
    expect(await c.elected()).not.toBe('c');
    await c.runtime.advance(200);
    expect([await ownerAt(c, 'a'), await ownerAt(c, 'b')]).toEqual(['us', 'us']);
    expect(c.log('a').health().status).toBe('degraded');
    expect(c.log('a').status().troubles).toMatchObject([{ kind: 'foreign-log', peer: 'c' }]);
    const refusal = { code: 'FOREIGN_LOG', definite: true };
    await expect(ownerAt(c, 'c', 'stale')).rejects.toMatchObject(refusal);
    await expect(createKvClient(c.log('c')).put('k', 'v')).rejects.toMatchObject(refusal);
    expect(c.log('c').health()).toMatchObject({ status: 'stalled', lastError: refusal });

    await c.down('c');
    swap(c, 'c', own);
    await c.up('c');
    expect(await ownerAt(c, 'c')).toBe('us');
    await c.runtime.advance(200);
    expect(c.log('a').health().status).toBe('working');
    await restart(other);
    expect(await ownerAt(other, 'c')).toBe('them');
  });

  it('keeps an emptied member from electing one that lacks a write, and refills it', async () => {
    const c = await start('us', 1);
    const leader = await c.elected();
    const [emptied = '', behind = ''] = c.others(leader);
    await c.down(behind);
    await c.settled(createKvClient(c.log(leader)).put('owner', 'acknowledged'));
    await c.close();
    c.disks.delete(emptied);
    await c.up(emptied);
    await c.up(behind);
    await c.runtime.advance(5_000);
    expect(c.leader()).toBeUndefined();
    expect(c.log(emptied).status().troubles).toMatchObject([{ error: { code: 'LOST_LOG' } }]);

    await c.up(leader);
    await c.runtime.advance(5_000);
    expect(c.log(emptied).health().status).toBe('working');
    await c.crash(leader);
    await c.elected();
    expect(await ownerAt(c, emptied)).toBe('acknowledged');
  });

  it('begins anew with recoverLog, so that members that return leave the recovered one alone', async () => {
    const c = await start('us', 1);
    const before = c.log('a').status();
    await c.settled(c.log('a').snapshot());
    await c.close();
    const into = new Disk(c.runtime);
    await c.settled(recoverLog((c.disks.get('a') ?? into).open(), into.open(), 'a'));
    c.disks.set('a', into);
    await c.up('a');
    await c.runtime.advance(2_000);
    await c.settled(createKvClient(c.log('a')).put('owner', 'recovered'));
    await c.up('b');
    await c.runtime.advance(3_000);
    expect(before.recovery).toBeUndefined();
    expect(c.log('a').status()).toMatchObject({ leader: 'a', recovery: expect.any(String) as string });
    expect(c.log('a').status().cluster).not.toBe(before.cluster);
    expect(await ownerAt(c, 'a')).toBe('recovered');
    await expect(ownerAt(c, 'b', 'stale')).rejects.toMatchObject({ code: 'FOREIGN_LOG' });

    await c.up('d');
    await c.settled(c.log('a').changeMembership({ voters: ['a', 'd'], learners: [] }));
    expect(c.log('d').status().recovery).toBe(c.log('a').status().recovery);
  });
});
