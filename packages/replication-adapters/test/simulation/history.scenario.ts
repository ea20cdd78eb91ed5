import { consensusScenario } from './history-consensus.js';
import { historyScenario } from './history-world.js';

const modes = ['primary', 'quorum', 'multi-primary', 'causal'] as const;

export const scenarios = [
  ...modes.map((mode) => historyScenario({ name: `history-${mode}`, modes: [mode] })),
  historyScenario({ name: 'history-backup', modes, backups: true }),
  historyScenario({ name: 'history-backup-refill', modes, backups: true, eager: true }),
  consensusScenario,
];
