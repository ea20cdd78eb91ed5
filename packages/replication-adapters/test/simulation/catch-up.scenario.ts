import { catchUpScenario } from './catch-up-world.js';

export const scenarios = (['primary', 'quorum', 'multi-primary', 'causal'] as const).map(catchUpScenario);
