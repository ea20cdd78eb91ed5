import { decisionSchema, sqlDecisions } from '@quorate/atomic-commit';
import { decisionConformance } from '@quorate/atomic-commit/conformance';
import { migrate } from '@quorate/sql';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { decisionRules } from '../decisions-suite.js';
import { type Bank, newBank } from './bank.fixture.js';

let bank: Bank;

beforeAll(async () => {
  bank = await newBank();
  await migrate(bank.mysql, decisionSchema);
});

afterAll(() => bank.close());

describe.each(['postgres', 'mysql'] as const)('decisions in a table of %s', (kind) => {
  decisionRules(() => Promise.resolve(sqlDecisions(bank[kind])));

  decisionConformance({
    name: kind,
    runner: { describe, it },
    async emptyLog() {
      await bank[kind].query('delete from tx_decision');
      return sqlDecisions(bank[kind]);
    },
  });

  it('can be pruned once they are completed', async () => {
    const log = sqlDecisions(bank[kind]);
    await log.decide({ id: 'quorate/p/1-0', receipts: {} }, 'commit');
    await log.decide({ id: 'quorate/p/1-1', receipts: {} }, 'commit');
    await log.complete(['quorate/p/1-0']);
    expect(await log.prune({ olderThanMs: 3_600_000 })).toBe(0);
    // A record that was completed in this millisecond is not older than 0 ms yet.
    let pruned = 0;
    await expect
      .poll(async () => {
        pruned += await log.prune({ olderThanMs: 0 });
        return log.find('quorate/p/1-0');
      })
      .toBeUndefined();
    expect(pruned).toBeGreaterThan(0);
    expect(await log.find('quorate/p/1-1')).toBe('commit');
  });
});
