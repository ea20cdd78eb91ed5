// All nodes lose power at once, and restart with `joining()`: they know only the members that their disks know.
import { createMemoryLog, createMemoryMedium } from '@quorate/durable-log';
import { founding, joining, type Membership, startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { sleep } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { cores, logGroup, virtualNetwork } from './log-group.js';

/** A group for the time after the failure. All groups have the same seed, and this one must not repeat the ids of proposals. */
function nextGroup(core: (typeof cores)[number]) {
  const group = logGroup(core);
  for (let draw = 0; draw < 1_001; draw++) group.runtime.random();
  return group;
}

/** Founders and further nodes, led by `a`, whose disk is much slower than the others. */
async function onSlowDisks(core: (typeof cores)[number], founders: string[], others: string[]) {
  const { runtime, settled, transportOf } = virtualNetwork();
  const after = nextGroup(core);
  let slowMs = 3;
  const boot = async (id: string) => {
    const medium = createMemoryMedium();
    after.disks.set(id, medium);
    const storage = createMemoryLog({ medium });
    const write = storage.write.bind(storage);
    storage.write = (...args) => sleep(runtime, id === 'a' ? slowMs : 3).then(() => write(...args));
    const membership = founders.includes(id) ? founding(founders) : joining();
    const transport = transportOf(id);
    const log = await startNode({
      core: (recovered, seed) => core.create({ id, membership, recovered, seed }),
      codec: core.codec,
      transport,
      storage,
      stateMachine: new KvMachine(),
      onError: () => undefined,
    });
    await transport.start();
    return log;
  };
  const logs = await settled(Promise.all([...new Set([...founders, ...others])].map(boot)));
  await runtime.advance(3_000);
  const leader = () => logs.find((log) => log.status().leader === log.id) ?? expect.unreachable('no leader');
  await settled(leader().transferLeadership('a'));
  await settled(createKvClient(leader()).put('key', 'kept'));
  slowMs = 200;
  return {
    /** Cuts the power when the last change resolves, and returns a group on the same disks in which no node runs yet. */
    async changeAndCrash(changes: readonly Membership[]) {
      for (const next of changes) await settled(leader().changeMembership(next));
      for (const medium of after.disks.values()) medium.crash();
      return after;
    },
  };
}

const members = (voters: string, learners = ''): Membership => ({
  voters: voters.split(''),
  learners: learners.split(''),
});

describe.each(cores)('$name', (core) => {
  it.each([0, 1])('founders with %i writes elect a leader', async (writes) => {
    const group = logGroup(core);
    const ids = ['a', 'b', 'c'];
    await group.start(founding(ids), ...ids);
    if (writes > 0) await group.put('a', 'key', 'first');
    else await group.runtime.advance(3_000);
    for (const medium of group.disks.values()) medium.crash();
    const after = nextGroup(core);
    for (const [id, medium] of group.disks) after.disks.set(id, medium);
    await after.start(joining(), ...ids);
    await after.put('a', 'key', 'next');
    expect(await after.get('b', 'key')).toBe('next');
  });

  it.each<[string, string, Membership[]]>([
    ['a new voter', 'abc', [members('abcd')]],
    ['growth from one voter', 'a', [members('abc')]],
    ['a new learner', 'abc', [members('abc', 'd')]],
    ['a new learner of a sole voter', 'a', [members('a', 'd')]],
    ['a promoted learner', 'abc', [members('abc', 'd'), members('abcd')]],
    ['a removed learner', 'abc', [members('abc', 'd'), members('abc')]],
    ['a demoted voter', 'abc', [members('ab', 'c')]],
    ['a removed follower', 'abc', [members('ab')]],
    ['a removed leader', 'abc', [members('bc')]],
    ['a replaced follower', 'abc', [members('abd')]],
    ['a replacement of all voters', 'abc', [members('def')]],
    ['the removal of the only follower', 'ab', [members('a')]],
    ['the removal of both followers', 'abc', [members('a')]],
    ['the removal of all but a follower', 'abc', [members('b')]],
  ])('%s is on disk when the call resolves', async (_, founders, changes) => {
    const others = changes.flatMap(({ voters, learners }) => [...voters, ...learners]);
    const group = await (await onSlowDisks(core, founders.split(''), others)).changeAndCrash(changes);
    const last = changes.at(-1) ?? joining();
    await group.start(joining(), ...last.voters);
    for (const id of last.voters) {
      expect(await group.get(id, 'key')).toBe('kept');
      expect(group.log(id).status().membership).toEqual(last);
    }
  });
});
