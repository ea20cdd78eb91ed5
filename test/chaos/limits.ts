// The audit of the partner's limits. Each query selects the offenders.
import { PARTNER } from './bank/protocol.js';

const SECOND_US = 1_000_000;
/** Slots that a fail-over took back are written again with the next renewal, or end with the relay's lease. */
const LEASE_US = 10 * SECOND_US;

/** The calls that are one too many among the calls `o` that `match`. */
const beyond = (limit: number, match: string): string => `
  select branch, from_us from partner_call c
  where (select count(*) from partner_call o where o.from_us <= c.from_us and ${match}) > ${limit}
    and not exists (select 1 from loss l where c.from_us between l.from_us and l.to_us + ${LEASE_US})`;

export const BROKEN_LIMITS = {
  'calls beyond the rate limit': beyond(PARTNER.perSecond, `o.from_us > c.from_us - ${SECOND_US}`),
  'calls beyond the concurrency': beyond(PARTNER.atOnce, 'o.to_us > c.from_us'),
  'calls beyond the concurrency of their branch': beyond(
    PARTNER.atOnceForBranch,
    'o.to_us > c.from_us and o.branch = c.branch',
  ),
};
