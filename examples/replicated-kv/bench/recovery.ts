// Measures how long a cluster of five accepts no writes after its leader dies or links fail, in election timeouts and
// virtual time.
import { founding } from '@quorate/replicated-log';
import { partialGroups, PARTIAL_PARTITIONS } from '@quorate/consensus-simulation';
import { CoreNet } from '@quorate/replicated-log/conformance';
import { median, reportTable } from '@quorate/testing/bench';
import { CORE_NAMES, type CoreName, coreOf } from '../src/node/cores.js';

const NODES = ['a', 'b', 'c', 'd', 'e'];
/** The default of all three protocols. */
const ELECTION_TICKS = 10;
const GIVE_UP_TICKS = 20 * ELECTION_TICKS;
const FAULTS = ['leader dies', ...PARTIAL_PARTITIONS] as const;

/** Prints a table with the medians over this many seeds. */
export function benchRecovery(seeds: number): void {
  const table: Record<string, Record<string, string>> = {};
  for (const fault of FAULTS) {
    table[fault] = {};
    for (const core of CORE_NAMES) {
      const ticks = median(Array.from({ length: seeds }, (_, seed) => recovery(core, fault, seed)));
      table[fault][core] = ticks < GIVE_UP_TICKS ? (ticks / ELECTION_TICKS).toFixed(1) : 'after the heal';
    }
  }
  reportTable('Five nodes, until a write succeeds again, in election timeouts', table);
}

/** Ticks from the fault until a node that others follow commits a new command. */
function recovery(name: CoreName, fault: (typeof FAULTS)[number], seed: number): number {
  const net = new CoreNet();
  for (const [at, id] of NODES.entries()) {
    const nothing = { loaded: { state: new Uint8Array(), first: 1, last: 0 }, entries: [] };
    net.add(coreOf(name, id, founding(NODES)).core(nothing, seed * NODES.length + at + 1));
  }
  const leaders = (): string[] => NODES.filter((id) => net.node(id).status().leader === id);
  while (leaders().length === 0) net.tick(1);
  net.tick(5);
  const [leader = ''] = leaders();
  const others = NODES.filter((id) => id !== leader);
  const hub = others[seed % others.length] ?? '';
  const groups = fault === 'leader dies' ? [others] : partialGroups(fault, NODES, leader, hub);
  net.allow = ({ from, to }) => groups.some((group) => group.includes(from) && group.includes(to));
  for (let ticks = 1; ticks < GIVE_UP_TICKS; ticks++) {
    net.tick(1, ...(fault === 'leader dies' ? others : NODES));
    for (const id of leaders()) {
      if (fault === 'leader dies' && id === leader) continue;
      const command = `${id} ${String(ticks)}`;
      net.propose(id, command);
      if (net.commands(id).includes(command)) return ticks;
    }
  }
  return GIVE_UP_TICKS;
}
