import { memoryStore, type ReplicaStore } from '@quorate/replication-adapters';
import { errorCode, type Runtime, sleep } from '@quorate/runtime';
import type { Transport } from '@quorate/transport';
import { expect, it } from 'vitest';
import { dataGroup } from './data-group.js';
import { withMethods } from './virtual-group.js';

it('a candidate whose survey is overtaken by an election leaves the new primary alone', async () => {
  const transport = (plain: Transport): Transport =>
    withMethods(plain, {
      async request(to, channel, ...rest) {
        const answer = await plain.request(to, channel, ...rest);
        if (plain.self !== 'b' && channel.endsWith('/survey')) await sleep(plain.runtime, 900);
        return answer;
      },
    });
  const { at } = await dataGroup('primary', { transport });
  // The epochs of the first round are 3 for a, 4 for b and 5 for c.
  expect(at('b').status()).toMatchObject({ role: 'primary', epoch: 4 });
});

/** A group with quorums, in which the stores of b and c can be held up. */
async function slowOwners(options: object = {}) {
  let stall: { readonly runtime: Runtime; readonly untilMs: number } | undefined;
  const store = (id: string): ReplicaStore => {
    const plain = memoryStore();
    const late =
      <A extends unknown[], R>(call: (...given: A) => Promise<R>) =>
      async (...given: A): Promise<R> => {
        if (stall !== undefined && id !== 'a')
          await sleep(stall.runtime, Math.max(0, stall.untilMs - stall.runtime.monotonic()));
        return call(...given);
      };
    return Object.assign(plain, { get: late(plain.get.bind(plain)), append: late(plain.append.bind(plain)) });
  };
  const group = await dataGroup('quorum', { store, options });
  const { runtime } = group;
  const hold = (durationMs: number): void =>
    void (stall = { runtime, untilMs: runtime.monotonic() + durationMs });
  return { ...group, node: group.at('a'), hold };
}

it('a quorum waits for slow owners as long as its call may take', async () => {
  const { node, settled, hold, runtime } = await slowOwners();
  hold(4_500);
  await settled(node.write('apples', 12));
  hold(4_500);
  expect((await settled(node.read('apples', { level: 'newest' }))).value).toBe(12);
  hold(9_000);
  const beganMs = runtime.monotonic();
  expect(await settled(node.read('apples', { level: 'newest' })).catch(errorCode)).toBe('NOT_CONFIRMED');
  expect(runtime.monotonic() - beganMs).toBe(5_000);
});

it('but it sends no value again that may be older than a forgotten deletion', async () => {
  const { node, settled, hold } = await slowOwners({ keepDeletionsMs: 1_000 });
  hold(3_000);
  await expect(settled(node.write('apples', 12))).rejects.toThrow(/NOT_CONFIRMED|UNKNOWN_OUTCOME/);
});

it('a change of members waits for a member whose store stalls', async () => {
  const { node, settled, hold } = await slowOwners();
  hold(5_000);
  expect(await settled(node.changeMembers({ remove: ['c'] }))).toEqual(['a', 'b']);
});
