import { createZab } from '@quorate/zab-core';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Quorums } from '../src/core/quorums.js';
import { Net } from './net.js';

const ids = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'];

describe('quorums', () => {
  it('tell the driver who can elect', () => {
    const voters = ['a', 'b', 'c'];
    const core = createZab({ id: 'a', seed: 1, membership: { voters, learners: [] }, weights: { c: 3 } });
    expect(core.canElect?.(voters, (id) => id === 'c')).toBe(true);
    expect(core.canElect?.(voters, (id) => id !== 'c')).toBe(false);
  });

  it('of one set of voters always meet, whatever the weights and groups', async () => {
    const layout = fc.record({
      voters: fc.subarray(ids, { minLength: 1 }),
      weights: fc.dictionary(fc.constantFrom(...ids), fc.integer({ min: 1, max: 5 })),
      cuts: fc.uniqueArray(fc.integer({ min: 1, max: 8 }), { maxLength: 3 }),
      first: fc.array(fc.boolean(), { minLength: 9, maxLength: 9 }),
    });
    await fc.assert(
      fc.property(layout, ({ voters, weights, cuts, first }) => {
        const ends = [0, ...cuts.sort((one, other) => one - other), ids.length];
        const groups = ends.slice(1).map((end, at) => ids.slice(ends[at], end));
        const quorums = new Quorums({ weights, groups });
        const isQuorum = (has: (id: string) => boolean): boolean =>
          quorums.outcome({ incoming: voters, outgoing: [] }, has) === 'won';
        const inFirst = (id: string): boolean => first[ids.indexOf(id)] === true;
        expect(isQuorum(inFirst) && isQuorum((id) => !inFirst(id))).toBe(false);
        expect(isQuorum(() => true)).toBe(true);
      }),
      { numRuns: 1_000 },
    );
  });

  it('need more than half of the weight in more than half of the groups', () => {
    const quorums = new Quorums({
      groups: [
        ['a', 'b', 'c'],
        ['d', 'e', 'f'],
        ['g', 'h', 'i'],
      ],
      weights: { i: 5 },
    });
    const isQuorum = (...has: string[]): boolean =>
      quorums.outcome({ incoming: ids, outgoing: [] }, (id) => has.includes(id)) === 'won';
    expect(isQuorum('a', 'b', 'd', 'e')).toBe(true);
    expect(isQuorum('a', 'b', 'i')).toBe(true);
    expect(isQuorum('a', 'b', 'c', 'd', 'g', 'h')).toBe(false);
  });

  it('that differ between nodes are noticed on both sides, and neither follows the other', () => {
    const net = new Net(['a', 'b', 'c'], { weights: { a: 2 } });
    const other = createZab({ id: 'c', seed: 4, membership: { voters: ['a', 'b', 'c'], learners: [] } });
    net.nodes.set('c', other);
    const leader = net.elect();
    net.tick(20);
    net.propose(leader, 'x');
    expect(other.status()).toMatchObject({
      role: 'looking',
      commit: 0,
      otherQuorums: expect.any(String) as string,
    });
    expect(net.node(leader).status().otherQuorums).toBe('c');
    expect(net.commands(leader)).toEqual(['x']);
  });

  it('are settled by a majority when the log begins, so that wrong weights let no node decide alone', () => {
    const net = new Net(['a', 'b', 'c']);
    net.nodes.set(
      'c',
      createZab({ id: 'c', seed: 3, membership: net.node('a').status().membership, weights: { c: 9 } }),
    );
    net.tick(40, 'c');
    net.propose('c', 'alone');
    expect(net.commands('c')).toEqual([]);
    const leader = net.elect();
    net.propose(leader, 'together');
    net.tick(40);
    expect(['a', 'b', 'c'].map((id) => net.commands(id))).toEqual([['together'], ['together'], []]);
    expect(net.node('c').status()).toMatchObject({ commit: 0, otherQuorums: leader });
  });

  it('stay those with which the log began', () => {
    const options = { id: 'a', seed: 1, membership: { voters: ['a'], learners: [] } };
    const core = createZab(options);
    let state: Uint8Array | undefined;
    while (state === undefined) {
      core.tick();
      state = core.takeEffects().persist?.state;
    }
    const recovered = { loaded: { state, first: 1, last: 0 }, entries: [] };
    expect(() => createZab({ ...options, recovered })).not.toThrow();
    expect(() => createZab({ ...options, recovered, weights: { a: 2 } })).toThrow('as when the log began');
  });

  it('decide what is committed', () => {
    const net = new Net(['a', 'b', 'c'], { weights: { a: 3 } });
    const leader = net.elect();
    net.hold.add('a');
    net.propose(leader, 'heavy');
    expect(net.commands(leader)).toEqual([]);
    net.hold.add('b');
    net.release('a');
    expect(net.commands(leader)).toEqual(['heavy']);
  });

  it('meet across a change of members, which weights may not: both have to agree', () => {
    const net = new Net(['a', 'b', 'c'], { weights: { d: 9 } });
    const leader = net.elect();
    net.add(createZab({ id: 'd', seed: 9, membership: { voters: [], learners: [] }, weights: { d: 9 } }));
    const change = (voters: string[], learners: string[]): void => {
      net.node(leader).changeMembership({ voters, learners }, `change ${learners.join()}`);
      net.run();
      net.tick(5);
    };
    change(['a', 'b', 'c'], ['d']);
    change(['a', 'b', 'c', 'd'], []);
    const configurations = net.committed.get(leader)?.filter(({ kind }) => kind === 'config');
    expect(configurations).toHaveLength(4);
    expect(net.node(leader).status().membership).toEqual({ voters: ['a', 'b', 'c', 'd'], learners: [] });
  });
});
