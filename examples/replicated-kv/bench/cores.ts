// Compares the three protocols in one run: `npm run bench -w @quorate/example-replicated-kv`. Run parts of it with
// `-- --only proposals,recovery,durable`, and measure longer with `--rounds 9` and `--ms 4000`.
import { parseArgs } from 'node:util';
import { ask, endProcesses, median, reportTable, runScript } from '@quorate/testing/bench';
import { CORE_NAMES } from '../src/node/cores.js';
import { benchDurable } from './durable.js';
import type { ProposalsRun, ProposalsWanted } from './proposals.js';
import { benchRecovery } from './recovery.js';

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: 'proposals,recovery,durable' },
    rounds: { type: 'string', default: '5' },
    ms: { type: 'string', default: '2000' },
    clients: { type: 'string', default: '1,64' },
  },
});
const parts = new Set(values.only.split(','));

if (parts.has('proposals')) await benchProposals(Number(values.rounds));
if (parts.has('recovery')) benchRecovery(21);
if (parts.has('durable')) {
  const counts = values.clients.split(',').map(Number);
  await benchDurable({ rounds: Number(values.rounds), forMs: Number(values.ms), counts });
}
process.exit();

/** Prints the cost of a proposal for all three nodes of each protocol together, with different numbers under way. */
async function benchProposals(rounds: number): Promise<void> {
  const script = new URL('proposals.ts', import.meta.url);
  const processes = CORE_NAMES.map((core) => ({ core, process: runScript(script, core, undefined) }));
  const table: Record<string, Record<string, string>> = {};
  for (const { process: one } of processes) await ask(one, undefined);
  for (const window of [1, 64, 1_024]) {
    const costs = new Map<string, number[]>();
    // The first round only warms up the JIT compiler.
    for (let round = 0; round <= rounds; round++) {
      for (const { core, process: one } of processes) {
        const wanted: ProposalsWanted = { window, forMs: round === 0 ? 1_000 : 200 };
        const { cpuUs, count } = await ask<ProposalsRun>(one, wanted);
        if (round > 0) costs.set(core, [...(costs.get(core) ?? []), cpuUs / count]);
      }
    }
    table[`${window} in flight`] = Object.fromEntries(
      [...costs].map(([core, all]) => [core, median(all).toFixed(2)]),
    );
  }
  await endProcesses();
  reportTable(
    'CPU in µs for a proposal of 256 bytes, three nodes in one process, messages and storage in memory',
    table,
  );
}
