import { dataScenario } from './data-world.js';

export const scenarios = (['primary', 'quorum', 'multi-primary', 'causal', 'consensus'] as const).map(
  (mode) => dataScenario(mode),
);
