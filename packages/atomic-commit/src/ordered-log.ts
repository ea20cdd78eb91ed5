/**
 * Transactions by an ordered log, instead of by votes: each enters the log as an intention, and every node decides for itself,
 * in the same way, whether it commits. Databases follow the log and hold no locks while they wait.
 */

export {
  createLogTransactions,
  type LogTransaction,
  type LogTransactions,
  type LogTransactionsOptions,
  type LogTransactOptions,
} from './ordered-log/log-transactions.js';
export {
  followLog,
  type FollowOptions,
  type LogFollower,
  type RowChange,
} from './ordered-log/log-follower.js';
export { followerSchema } from './schemas.js';
export { type LogAnswer, type LogCommit, LogMachine, type LogQuery } from './ordered-log/log-machine.js';
