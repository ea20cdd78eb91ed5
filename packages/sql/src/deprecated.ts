// Names of earlier releases.
import * as plumbing from './plumbing.js';

/** @deprecated Use `adoptTransaction`, or the adapter for your query builder. */
export const sqlConnection: typeof plumbing.checkedConnection = plumbing.checkedConnection;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const connectionOption: typeof plumbing.connectionOption = plumbing.connectionOption;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const databaseOption: typeof plumbing.databaseOption = plumbing.databaseOption;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const transactionOption: typeof plumbing.transactionOption = plumbing.transactionOption;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const arraysAsText: typeof plumbing.arraysAsText = plumbing.arraysAsText;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const splitStatements: typeof plumbing.splitStatements = plumbing.splitStatements;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const withSchema: typeof plumbing.withSchema = plumbing.withSchema;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const checkOwnSession: typeof plumbing.checkOwnSession = plumbing.checkOwnSession;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const pruneInBatches: typeof plumbing.pruneInBatches = plumbing.pruneInBatches;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const beginStatements: typeof plumbing.beginStatements = plumbing.beginStatements;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const borrowConnection: typeof plumbing.borrowConnection = plumbing.borrowConnection;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const tracedToCaller: typeof plumbing.tracedToCaller = plumbing.tracedToCaller;
