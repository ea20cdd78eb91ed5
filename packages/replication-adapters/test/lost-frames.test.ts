// @tier slow
import { sleep } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { lineGroup } from './line-group.js';

describe.each(['primary', 'causal'] as const)('in the mode %s', (mode) => {
  async function groupWithReplica() {
    const group = await lineGroup(mode, mode === 'primary' ? ['a', 'b', 'c'] : ['a', 'b']);
    const source = group.primary() ?? 'a';
    return { ...group, source, far: source === 'b' ? 'a' : 'b' };
  }

  it.each([11, 17, 24, 50])(
    'a node catches up within the usual deadline after %i seconds of lost frames',
    async (seconds) => {
      const { source, far, ...group } = await groupWithReplica();
      // At this rate no frame arrives, and the session stays.
      group.mbit.set(far, 1e-9);
      await group.settled(group.at(source).write('apples', 1));
      await group.runtime.advance(seconds * 1_000);
      expect(await group.stores.get(far)?.get('apples')).toBeUndefined();
      group.mbit.clear();
      await group.runtime.advance(3_500);
      expect(await group.stores.get(far)?.get('apples')).toBeDefined();
    },
  );

  it('a node takes the answer of a slow store although it has asked again', async () => {
    const { source, far, ...group } = await groupWithReplica();
    await group.stop(far);
    for (let count = 0; count < 6; count++) await group.settled(group.at(source).write(`key/${count}`, 1));
    const store = group.stores.get(source) ?? expect.unreachable();
    const read = store.read.bind(store);
    store.read = (after, bytes) => sleep(group.runtime, after < 3 ? 5_000 : 0).then(() => read(after, bytes));
    await group.start(far);
    await group.runtime.advance(20_000);
    expect(await group.stores.get(far)?.get('key/5')).toBeDefined();
  });
});
