// The bank tells a partner of its orders. The partner allows only so many calls, and the bank has more.
import type { QuorateOptions } from 'quorate';
import { sleep, witness } from './process.js';
import { PARTNER, trueTimeUs } from './protocol.js';

const branchOf = ({ payload }: { readonly payload: unknown }): number =>
  (payload as { branch: number }).branch;

export function partnerTopic(random: () => number): NonNullable<QuorateOptions['events']>[string] {
  return {
    concurrency: [PARTNER.atOnce, { limit: PARTNER.atOnceForBranch, key: branchOf }],
    rateLimit: { limit: PARTNER.perSecond, perMs: 1_000 },
    async handle(message, signal) {
      const [fromUs, lastsMs] = [trueTimeUs(), Math.floor(random() * 600)];
      try {
        await sleep(lastsMs, undefined, { signal });
      } finally {
        // A call does not get longer because its caller is frozen.
        const toUs = Math.min(trueTimeUs(), fromUs + 1_000 * lastsMs);
        witness('partner_call', { branch: branchOf(message), from_us: fromUs, to_us: toUs });
      }
    },
  };
}
