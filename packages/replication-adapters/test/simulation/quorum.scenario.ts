import { movementScenario } from './movement-world.js';
import { quorumScenario } from './quorum-world.js';

export const scenarios = [
  quorumScenario({ name: 'quorum', nodes: 3, options: { mode: 'quorum' } }),
  quorumScenario({ name: 'quorum-placed', nodes: 5, options: { mode: 'quorum', n: 3 } }),
  quorumScenario({ name: 'quorum-sloppy', nodes: 5, options: { mode: 'quorum', n: 2, sloppy: true } }),
  quorumScenario({ name: 'multi-primary', nodes: 3, options: { mode: 'multi-primary' } }),
  quorumScenario({ name: 'quorum-failing-disks', nodes: 3, options: { mode: 'quorum' }, failingDisks: true }),
  movementScenario,
] as const;
