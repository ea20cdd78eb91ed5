import { consensusMembersScenario } from './members-consensus.js';
import { membersScenario } from './members-world.js';

export const scenarios = [
  ...(['primary', 'quorum', 'multi-primary', 'causal'] as const).map(membersScenario),
  consensusMembersScenario,
];
