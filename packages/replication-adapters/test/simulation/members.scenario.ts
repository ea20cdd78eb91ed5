import { consensusMembersScenario, lostFramesScenario, powerCutScenario } from './members-consensus.js';
import { replacementScenario } from './members-replacement.js';
import { membersScenario } from './members-world.js';

export const scenarios = [
  ...(['primary', 'quorum', 'multi-primary', 'causal'] as const).map(membersScenario),
  consensusMembersScenario,
  powerCutScenario,
  lostFramesScenario,
  replacementScenario,
];
