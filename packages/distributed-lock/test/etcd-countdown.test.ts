import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { holdersOf, permitCountdown, type QueuedClaim } from '../src/core/etcd-queue.js';

it('a claim of permits is woken exactly when deletions have made it a holder', async () => {
  const queues = fc.array(fc.integer({ min: 1, max: 5 }), { minLength: 2, maxLength: 12 });
  await fc.assert(
    fc.property(queues, fc.nat(), fc.array(fc.nat(11), { maxLength: 30 }), (sizes, position, deletions) => {
      let claims = sizes.map((permits, at): QueuedClaim => ({
        owner: `o${at}`,
        mode: 'permits',
        permits,
        total: 5,
        revision: at,
      }));
      const at = position % claims.length;
      fc.pre(at >= holdersOf(claims));
      const isDue = permitCountdown(claims, at);
      for (const deleted of deletions) {
        claims = claims.filter(({ revision }) => revision !== deleted);
        // A claim that is gone has the index -1, and is woken too.
        const holds = claims.findIndex(({ revision }) => revision === at) < holdersOf(claims);
        expect(isDue(`o${deleted}`)).toBe(holds);
        if (holds) return;
      }
    }),
  );
});
