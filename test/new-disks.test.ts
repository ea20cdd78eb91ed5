// @tier slow
// A follower comes back on an empty disk, while the leader to which it had acknowledged its entries stays.
import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { founding, joining, type Membership } from '@quorate/replicated-log';
import { replicate } from '@quorate/replication-adapters';
import { healthHandler, type HealthSource } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { cores, logGroup } from './log-group.js';

const THREE = ['a', 'b', 'c'];

async function running(core: (typeof cores)[number], membership: Membership = founding(THREE)) {
  const group = logGroup(core);
  const { runtime } = group;
  await group.start(membership, ...membership.voters, ...membership.learners);
  await group.put('a', 'key', 'kept');
  await runtime.advance(2_000);
  const { leader = '', term } = group.log('a').status();
  const followers = membership.voters.filter((id) => id !== leader);
  const [follower = '', other = ''] = followers;
  return {
    ...group,
    leader,
    term,
    followers,
    follower,
    other,
    isLost: (id: string) =>
      group
        .log(id)
        .status()
        .troubles.some(({ kind }) => kind === 'lost-log'),
    /** The statuses of the readiness probe and of the strictest liveness probe. */
    probes: (part: HealthSource) =>
      ['ready', 'live'].map(
        (path) =>
          healthHandler({ part }, { runtime, restartAfterMs: 0 }).fetch({ url: `probe:/${path}` }).status,
      ),
    async newDisk(id: string, first = membership) {
      await group.stop(id);
      group.disks.delete(id);
      await group.start(first, id);
      await runtime.advance(200);
    },
  };
}

describe.each(cores)('$name', (core) => {
  it.each([
    { command: 'found', writes: true },
    { command: 'found', writes: false },
    { command: 'join', writes: true },
  ])(
    'followers are unready until they are refilled: $command, writes $writes',
    async ({ command, writes }) => {
      const group = await running(core);
      for (let turn = 0; turn < 2; turn++) {
        const { leader = '' } = group.log('a').status();
        const id = THREE.find((one) => one !== leader && (turn === 0 || one !== group.follower)) ?? '';
        await group.newDisk(id, command === 'join' ? joining() : founding(THREE));
        const { status, lastError } = group.log(leader).health();
        expect([status, lastError?.message]).toEqual([
          'degraded',
          expect.stringContaining(`LOST_PEER: "${id}"`),
        ]);
        for (let step = 0; step < 200 && group.isLost(id); step++) {
          expect(group.probes(group.log(id))).toEqual([503, 200]);
          if (writes) await group.put(leader, 'step', String(step));
          await group.runtime.advance(25);
        }
        expect(await group.get(id, 'key', 'stale')).toBe('kept');
        await group.runtime.advance(1_000);
        expect(THREE.map((one) => group.log(one).health().status)).toEqual(['working', 'working', 'working']);
      }
    },
  );

  it('a lost voter without a leader is ready like any other, so that the missing voters can be started', async () => {
    const group = await running(core);
    await group.newDisk(group.follower);
    await group.stop(group.other, group.leader);
    await group.runtime.advance(3_000);
    expect(group.isLost(group.follower)).toBe(true);
    expect(group.probes(group.log(group.follower))).toEqual([200, 200]);
  });

  it('the leader stays while the lost voter reaches too few voters to accept any leader', async () => {
    const group = await running(core);
    const { leader, follower, other, term } = group;
    group.network.sever(follower, other);
    await group.newDisk(follower);
    await group.runtime.advance(40_000);
    expect(group.log(leader).status()).toMatchObject({ leader, term });
    expect(group.log(leader).health().status).toBe('degraded');
    expect(group.probes(group.log(follower))).toEqual([503, 200]);
    group.network.restore(follower, other);
    expect(await group.get(follower, 'key')).toBe('kept');
  });

  it('two lost voters of five are refilled by one that is whole', async () => {
    const group = await running(core, founding([...THREE, 'd', 'e']));
    const { follower, other } = group;
    for (const id of [follower, other]) await group.newDisk(id);
    await group.runtime.advance(5_000);
    expect([follower, other].map(group.isLost)).toEqual([false, false]);
    expect(group.followers.slice(2)).toContain(group.log(follower).status().leader);
  });

  it('a disk that is lost twenty times causes at most four elections, and is refilled in the end', async () => {
    const group = await running(core);
    const terms = new Set<number>();
    for (let loss = 0; loss < 20; loss++) {
      await group.newDisk(group.follower);
      await group.runtime.advance(10_000);
      terms.add(group.log(group.leader).status().term);
    }
    expect(terms.size).toBeLessThanOrEqual(4);
    await group.runtime.advance(30_000);
    expect(group.log(group.follower).health().status).toBe('working');
  });

  it('a learner is refilled too', async () => {
    const group = await running(core, { voters: THREE, learners: ['d'] });
    await group.newDisk('d', joining());
    expect(group.probes(group.log('d'))).toEqual([200, 200]);
    await group.runtime.advance(5_000);
    expect([await group.get('d', 'key', 'stale'), group.isLost('d')]).toEqual(['kept', false]);
  });

  it('a leader without a successor reports that once', async () => {
    const group = await running(core, { voters: ['a'], learners: ['d'] });
    await group.newDisk('d', joining());
    await group.runtime.advance(10_000);
    const troubles = [{ kind: 'lost-peer', peer: 'd', failures: 2 }];
    expect(group.log('a').status()).toMatchObject({ term: group.term, troubles });
    expect(group.log('a').health().lastError?.message).toContain('no voter that has caught up');
  });

  it('no hand-over interrupts the replacement of the lost voter', async () => {
    const group = await running(core);
    await group.newDisk(group.follower);
    await group.runtime.advance(1_500);
    const voters = [group.leader, group.other, 'd'].sort();
    const change = group.log(group.leader).changeMembership({ voters, learners: [] });
    await group.runtime.advance(1_500);
    await group.start(joining(), 'd');
    expect(await group.settled(change)).toMatchObject({ voters });
  });

  it('a replica over the log stays live, and is complete once it is refilled', async () => {
    const group = await running(core);
    const { runtime, follower } = group;
    await group.newDisk(follower);
    const replica = await group.settled(replicate({ mode: 'consensus', log: group.log(follower), runtime }));
    expect([...group.probes(replica), replica.status().complete]).toEqual([503, 200, false]);
    await runtime.advance(5_000);
    expect([...group.probes(replica), replica.status().complete]).toEqual([200, 200, true]);
  });
});

it('a Paxos leader stays if the whole voters can accept entries, but are too few to elect another', async () => {
  const group = await running({
    name: 'paxos',
    create: (options) => createPaxos({ ...options, quorums: { prepare: 3, accept: 1 } }),
    codec: paxosCodec({ group: 'kv' }),
  });
  const { leader, term } = group;
  await group.newDisk(group.follower);
  await group.runtime.advance(10_000);
  await group.put(leader, 'key', 'next');
  expect(group.log(leader).status()).toMatchObject({ leader, term, troubles: [{ failures: 2 }] });
});
