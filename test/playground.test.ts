// @tier slow
import { seededRandom } from '@quorate/runtime';
import { describe, expect, it } from 'vitest';
import { Cluster, IDS, MAX_STEPS } from '../docs/.vitepress/playground/cluster.js';

const WIRES = IDS.flatMap((one, at) => IDS.slice(at + 1).map((other) => one + other));

describe.each(['raft', 'paxos', 'zab'] as const)('the playground with %s', (protocol) => {
  it('converges after any actions, and its link replays them', () => {
    for (let seed = 1; seed <= 10; seed++) {
      const random = seededRandom(seed);
      const any = (list: readonly string[]): string => list[Math.floor(random() * list.length)] ?? '';
      const cluster = new Cluster(protocol, seed);
      for (let count = 0; count < 40; count++) {
        const verb = any(['write', 'write', 'kill', 'start', 'start', 'cut', 'mend']);
        cluster.act(verb, any(['cut', 'mend'].includes(verb) ? WIRES : IDS));
        cluster.advance(Math.floor(random() * 60));
      }
      for (const wire of WIRES) cluster.act('mend', wire);
      for (const id of IDS) cluster.act('start', id);
      cluster.advance(900);
      cluster.act('write', 'a');
      cluster.advance(100);
      expect(cluster.log('a').at(-1)?.committed, cluster.link).toBe(true);
      for (const id of IDS) expect(cluster.log(id), cluster.link).toEqual(cluster.log('a'));
      expect(Cluster.replay(cluster.link).story).toEqual(cluster.story);
    }
  });

  it('drops the write of a leader that was cut off, as its page says', () => {
    const cluster = Cluster.replay(`${protocol}_1_300`);
    const old = cluster.leader ?? '';
    for (const verb of ['cut', 'mend']) {
      for (const wire of WIRES.filter((one) => one.includes(old))) cluster.act(verb, wire);
      cluster.act('write', cluster.leader ?? '');
      expect(cluster.log(old)).toEqual([{ text: '1', committed: false }]);
      cluster.advance(600);
    }
    expect(cluster.log(old)).toEqual([{ text: '2', committed: true }]);
  });
});

it('the playground refuses other links, and bounds long ones', () => {
  for (const link of ['', 'raft_x_1', 'raft_1_1e9', 'raft_1_5_1.kill.z'])
    expect(() => Cluster.replay(link)).toThrow(/link/);
  expect(Cluster.replay('raft_1_99999').steps).toBe(MAX_STEPS);
});
