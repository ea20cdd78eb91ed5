// The part of `/internal` that earlier releases exported in public. deprecated.ts keeps those names.
export { connectionOption, databaseOption, transactionOption } from './drivers/connection-options.js';
export { arraysAsText } from './core/array-literal.js';
export { splitStatements } from './core/statements.js';
export { withSchema } from './migrations/missing-schema.js';
export { checkOwnSession } from './own-session.js';
export { pruneInBatches } from './prune.js';
export { beginStatements, borrowConnection, tracedToCaller } from './session.js';
export { checkedConnection } from './drivers/checked-connection.js';
export { sqlConnection } from './database.js';
