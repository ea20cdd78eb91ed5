import { describe, expect, it } from 'vitest';
import { hasTopic, type LiveRelay, overlap, planClaims } from '../src/core/topics.js';

const KINDS = [['a'], ['b'], ['a', 'b'], ['b', 'c'], null];
const relaysOf = (...kinds: LiveRelay['topics'][]) => kinds.map((topics, n) => ({ owner: `r${n}`, topics }));
const plans = (relays: LiveRelay[]) =>
  relays.map((self) =>
    planClaims(
      self,
      relays.filter((other) => other !== self),
      5,
    ),
  );

describe('the division of topics', () => {
  it('gives each topic of a partition to exactly one relay that takes it', () => {
    const trios = KINDS.flatMap((a) => KINDS.flatMap((b) => KINDS.map((c) => relaysOf(a, b, c))));
    for (const relays of trios.filter((all) => all.some(({ topics }) => topics !== all[0]?.topics)))
      for (let partition = 0; partition < 5; partition++) {
        const sets = plans(relays).map((plan) => plan?.get(partition));
        for (const topic of ['a', 'b', 'c', 'd']) {
          const handlers = relays.filter(({ topics }) => topics?.includes(topic));
          const able = handlers.length > 0 ? handlers : relays.filter(({ topics }) => topics === null);
          const takers = relays.filter((_, n) => sets[n] !== undefined && hasTopic(sets[n], topic));
          expect(takers).toHaveLength(Math.min(1, able.length));
          expect(able).toEqual(expect.arrayContaining(takers));
        }
        for (const a of sets) for (const b of sets) if (a && b) expect(overlap(a, b)).toBe(a === b);
      }
  });

  it('leaves partitions whole among relays that are alike', () => {
    expect(plans(relaysOf(['a'], ['a']))).toEqual([undefined, undefined]);
  });
});
