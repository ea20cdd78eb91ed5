// @tier slow
import type { Replicated } from '@quorate/replication-adapters';
import { checkSeeds, runSeeds, testSeeds } from '@quorate/simulator';
import { describe, expect, it } from 'vitest';
import { dataCounts, dataScenario } from './data-world.js';
import { scenarios } from './data.scenario.js';

type Node = Replicated<string[]>;

describe('transactions, scans, updates, expiry and watches, while nodes, clocks and the network fail', () => {
  it.each(scenarios)('keep what they promised: $name', async (scenario) => {
    await checkSeeds(scenario, testSeeds(4));
  });

  // The primary's clock was set back. A replica that got no answer in time left keys out of a scan, by its own clock.
  it('keep a mirror whole where the clocks disagree on an expiry', async () => {
    await checkSeeds(dataScenario('primary'), { from: 500_222, count: 1 });
  });

  // The primary was removed while out of reach, and a replica was copying across compacted entries.
  it('choose a primary with the help of a node that lags', async () => {
    await checkSeeds(dataScenario('primary'), { from: 700_541, count: 1 });
  });

  it('met every hard case', () => {
    for (const [name, count] of Object.entries(dataCounts)) expect(count, name).toBeGreaterThan(0);
  });
});

describe('the judges of these simulations', () => {
  const stalePages = (node: Node): Partial<Node> => {
    const scan = node.scan.bind(node);
    return { scan: (options) => scan({ ...options, level: 'eventual' }) };
  };
  const writeSkew = (node: Node): Partial<Node> => {
    const transact = node.transact.bind(node);
    const unchecked: Node['transact'] = (steps, options) =>
      transact(
        steps.flatMap((step) =>
          step.type === 'check'
            ? []
            : step.type === 'delete'
              ? { type: 'delete', key: step.key }
              : { type: 'write', key: step.key, value: step.value },
        ),
        options,
      );
    return { transact: unchecked };
  };

  it.each([
    { what: 'a page that is not the newest', plant: stalePages },
    { what: 'a transaction that ignores its conditions', plant: writeSkew },
  ])('find $what', async ({ plant }) => {
    expect(
      (await runSeeds(dataScenario('primary', plant), { from: 1, count: 50 })).at(-1)?.failure,
    ).toBeDefined();
  });
});
