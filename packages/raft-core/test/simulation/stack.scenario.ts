import {
  consensusScenario,
  historyScenario,
  operatorScenario,
  type Protocol,
} from '@quorate/consensus-simulation';
import { createRaft, raftCodec, type RaftMessage, type RaftStatus } from '@quorate/raft-core';
import type { Scenario } from '@quorate/simulator';

/** The nemesis lets clocks drift by a tenth either way. */
const DRIFT_BOUND = 1.25;

/** Raft with options drawn from the seed; `create` may come from sources with a planted bug. */
function raft(create: typeof createRaft): Protocol<RaftMessage, RaftStatus> {
  return {
    codec: raftCodec({ group: 'sim' }),
    configure(draw, changing, tight) {
      const checkQuorum = tight ? draw(true, false) : draw(true, true, true, false);
      const leases = checkQuorum && draw(true, false);
      const options = {
        electionTicks: tight ? draw(3, 5) : draw(5, 10),
        // Without either, a removed node that was not told about its removal disturbs the cluster (dissertation,
        // section 4.2.3).
        preVote: (tight ? draw(true, false) : draw(true, true, false)) || (changing && !checkQuorum),
        checkQuorum,
        ...(leases && { leaseDriftBound: DRIFT_BOUND }),
        forwardProposals: draw(true, true, false),
        maxBytesPerMessage: tight ? 1 : draw(200, 65_536),
        maxInflightMessages: tight ? 1 : draw(2, 64),
      };
      return { leases, create: (setup) => create({ ...setup, ...options }) };
    },
  };
}

/** The scenarios, with cores made by `create`. */
export function stackScenarios(create: typeof createRaft): Scenario[] {
  const protocol = raft(create);
  return [
    consensusScenario(protocol, { name: 'raft-3', nodes: 3 }),
    consensusScenario(protocol, { name: 'raft-5', nodes: 5, network: 'datagram' }),
    consensusScenario(protocol, { name: 'raft-5-membership', nodes: 5, founders: 3 }),
    consensusScenario(protocol, { name: 'raft-elections', nodes: 3, focus: 'elections' }),
    consensusScenario(protocol, { name: 'raft-snapshots', nodes: 5, founders: 3, focus: 'snapshots' }),
    consensusScenario(protocol, { name: 'raft-witness', nodes: 4, founders: 3, witnesses: ['n3'] }),
    historyScenario(protocol, { name: 'raft-history-3', nodes: 3 }),
    historyScenario(protocol, { name: 'raft-history-5', nodes: 5 }),
    operatorScenario(protocol, { name: 'raft-operator' }),
  ];
}

export const scenarios: readonly Scenario[] = stackScenarios(createRaft);
