// Shared by the packages of this toolkit alone. Anything here may change in any release.
export { boundedDatabase, type DatabaseLimits } from './bounded-database.js';
export { DIALECTS, NOW_MS, textOf, withPlaceholders } from './core/dialects.js';
export { destroySocketSoon, PING_TIMEOUT_MS } from './silent-connections.js';
