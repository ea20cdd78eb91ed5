import { sleep } from '@quorate/runtime';
import { silentStore, Simulation } from '@quorate/simulator';
import { expect, it } from 'vitest';

it('a silent store never answers some calls, of which some take effect, and answers later ones', async () => {
  const simulation = new Simulation({ seed: 3 });
  const [written, answered] = [new Set<number>(), new Set<number>()];
  const plain = {
    async write(value: number) {
      written.add(await Promise.resolve(value));
    },
  };
  const store = silentStore(simulation, plain, { name: 'the store', durationMs: 6_000 });
  simulation.node('a', async ({ runtime }) => {
    for (let value = 0; value < 800; value++) {
      void store.write(value).then(() => answered.add(value));
      await sleep(runtime, 10);
    }
  });
  await simulation.runFor(9_000);
  expect(answered.size).toBeLessThan(written.size);
  expect(written.size).toBeLessThan(800);
  expect([...answered].filter((value) => !written.has(value))).toEqual([]);
  expect(answered).toContain(799);
});
