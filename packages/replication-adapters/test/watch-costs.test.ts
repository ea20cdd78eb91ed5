import { expect, it, vi } from 'vitest';
import { virtualGroup } from './virtual-group.js';

it.each(['primary', 'quorum', 'causal'])(
  'reads the store as often for 200 watches as for one: %s',
  async (mode) => {
    const readsWith = async (watches: number): Promise<number> => {
      const group = await virtualGroup({ mode }, ['a']);
      await group.write('a', 'ready', 1);
      let seen = 0;
      const follow = async (): Promise<void> => {
        for await (const { type } of group.at('a').watch({ prefix: 'cart' })) if (type === 'write') seen++;
      };
      const following = Array.from({ length: watches }, follow);
      await group.runtime.advance(100);
      const spies = (['read', 'at', 'load'] as const).map((name) => vi.spyOn(group.disk('a'), name));
      for (let n = 0; n < 5; n++) {
        await group.write('a', 'cart', n);
        await group.runtime.advance(10);
      }
      const reads = spies.reduce((sum, spy) => sum + spy.mock.calls.length, 0);
      expect(seen).toBe(5 * watches);
      await group.stop('a');
      await group.settled(Promise.all(following));
      return reads;
    };
    expect(await readsWith(200)).toBe(await readsWith(1));
  },
);
