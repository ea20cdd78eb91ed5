export { ConfigMachine, type ConfigQuery, type ConfigResult } from './config-machine.js';
export { type ConfigLog, logBackend } from './log-backend.js';
