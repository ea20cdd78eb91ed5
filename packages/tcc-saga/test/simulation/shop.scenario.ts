import { sagaScenario } from '@quorate/tcc-saga/simulate';
import { shop } from './shop-world.js';
import { tripWorld } from './trip-world.js';

export const scenarios = [
  sagaScenario('saga-shop', shop('none')),
  sagaScenario('saga-function-trip', (tools) => tripWorld(tools)),
];
