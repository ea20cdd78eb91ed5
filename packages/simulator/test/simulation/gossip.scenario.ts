import { detection, faults, quiet } from './gossip.js';

export const scenarios = [faults, quiet, detection];
