import { type FaultyStore, historyFaults, Simulation } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';

/** One process, and a store whose content is the time of its last write. */
function world(seed: number) {
  const simulation = new Simulation({ seed });
  const state = { content: 0 as number | string, starts: 0, upAtChange: false };
  const node = simulation.node('a', () => {
    state.starts++;
  });
  const set = (content: number | string) => () => Object.assign(state, { content, upAtChange: node.up });
  const store: FaultyStore = {
    name: 'db',
    users: ['a'],
    empty: set('nothing'),
    swap: set('foreign'),
    snapshot: () => set(simulation.nowMs),
  };
  return { simulation, state, node, store };
}

describe('faults of history', () => {
  it('empty, set back and swap a store, while its user is down and while it runs', async () => {
    const seen = new Set<string>();
    for (let seed = 1; seed <= 60; seed++) {
      const { simulation, state, node, store } = world(seed);
      const happened = historyFaults(simulation, { stores: [store], durationMs: 100 });
      await simulation.runFor(200);
      expect(happened).toHaveLength(1);
      const { kind, moment, atMs, snapshotAtMs } = happened[0] ?? expect.unreachable();
      seen.add(`${kind} ${moment}`);
      expect(state).toEqual({
        content: { emptied: 'nothing', swapped: 'foreign', 'set-back': snapshotAtMs }[kind],
        upAtChange: moment === 'running',
        starts: moment === 'running' ? 1 : 2,
      });
      expect(snapshotAtMs ?? 0).toBeLessThanOrEqual(atMs);
      expect(node.up).toBe(true);
    }
    expect(seen.size).toBe(6);
  });

  it('are only of the kinds that a store has a function for, and end with the healing', async () => {
    const { simulation } = world(1);
    const stores = [{ name: 'db', users: ['a'], empty: () => undefined }];
    const happened = historyFaults(simulation, { stores, durationMs: 100, count: 20 });
    await simulation.runFor(50);
    simulation.heal();
    await simulation.runFor(100);
    expect(new Set(happened.map(({ kind }) => kind))).toEqual(new Set(['emptied']));
    expect(happened.length).toBeLessThan(20);
    expect(() => historyFaults(simulation, { stores, durationMs: 1, kinds: ['swapped'] })).toThrow('stores');
  });
});
