import type { StateMachine } from '@quorate/replicated-log';
import { expect, it } from 'vitest';
import { Cluster } from './node-cluster.js';

/** The bytes of snapshots that a node writes for 35,000 small commands after its first snapshot. */
async function snapshotBytes(stateBytes: number): Promise<number> {
  let written = 0;
  const machine = (): StateMachine<undefined, unknown, undefined> => ({
    apply: (commands) => commands.map(() => undefined),
    query: () => undefined,
    async *snapshot() {
      written += stateBytes;
      yield await Promise.resolve(new Uint8Array(stateBytes));
    },
    restore: () => Promise.resolve(),
  });
  const c = await Cluster.start({ machine, nodes: ['a'] });
  const log = c.log(await c.elected());
  await c.settled(log.snapshot());
  written = 0;
  for (let round = 0; round < 7; round++)
    await c.settled(Promise.all(Array.from({ length: 5_000 }, () => log.propose(Uint8Array.of(1)))));
  await c.close();
  return written;
}

it('writes no more bytes of snapshots than the log takes, however large the state', async () => {
  const [usual, large] = [await snapshotBytes(400_000), await snapshotBytes(4_000_000)];
  // Three of the small state, at 10,000 entries each; one of the large, once the log is as large.
  expect([usual, large]).toEqual([3 * 400_000, 4_000_000]);
});
