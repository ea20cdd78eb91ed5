// Every part that runs the user's work keeps the same rules of limits. A new part gets a row; `limits/row.ts` has the contract.
import { describe, it } from 'vitest';
import { RULES, Trial } from './limits/kit.js';
import type { Row, Rule } from './limits/row.js';
import { SAGA_ROWS } from './limits/sagas.js';

const ROWS: Record<string, Row> = { ...SAGA_ROWS };

describe.each(Object.entries(ROWS))('%s', (_, row) => {
  const rules = Object.entries(RULES).filter(([rule]) => row.exempt?.[rule as Rule] === undefined);
  it.each(rules.map(([, rule]) => rule))('%s', { timeout: 60_000 }, async (_title, check) => {
    await check(new Trial(await row.open()), row);
  });
});
