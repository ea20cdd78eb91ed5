import { sagaScenario } from '@quorate/tcc-saga/simulate';
import { shop } from './shop-world.js';

export const scenarios = [sagaScenario('saga-shop', shop('none'))];
