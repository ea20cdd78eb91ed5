import { QuorateError } from '@quorate/runtime';

/**
 * Why a call failed.
 *
 * - `NO_PRIMARY`: no primary was found in time; nothing was written
 * - `UNKNOWN_OUTCOME`: the write may have taken effect, may still do so, or may never
 * - `NOT_CONFIRMED`: too few nodes answered in time to know that a value is the newest
 * - `NOT_CAUGHT_UP`: this node did not reach the token in time, or is still copying or far behind; ask again, or another node
 * - `TOKEN_LOST`: a failover took back the write that returned the token, or it is of another group; continue without the token
 * - `INVALID_TOKEN`: this is not a token of this mode, or it belongs to another scan, watch or key; pass it as it was returned
 * - `VERSION_CONFLICT`: another write changed the key first; read it again
 * - `DEADLINE_EXCEEDED`: an `update` did not get to its write in time, and wrote nothing; `cause` is its last conflict, if any
 * - `TOO_LARGE`: the value is above `maxValueBytes`, or a transaction does not fit into a message; split it
 * - `OVERLOADED`: more bytes wait to be acknowledged than `maxQueueBytes`; slow down
 * - `UNSUPPORTED`: the mode cannot promise this
 * - `STORE_DIVERGED`: the store's history is not that of the group; the message says what to do
 * - `STORE_CHANGED`: the store was emptied, set back or replaced; the node copies from the others, so ask again
 * - `HANDOVER_INCOMPLETE`: a primary stopped leading while too few replicas had its asynchronous writes
 * - `STORE_CORRUPT`: the store's content is not what was written; empty it, and the node copies from the others
 * - `STORE_TOO_NEW`: a later version of this package wrote the store
 * - `RESTORE_UNFINISHED`: restoring a backup into the store was interrupted; call `restore` again
 * - `CHANGE_REFUSED`: this change of members is not safe now, and nothing has changed; the message says what to do
 * - `NOT_A_MEMBER`: this node was removed from its group, or is not added yet; ask a member
 * - `CLOSED`: this replica is closed
 */
export type ReplicationErrorCode =
  | 'NO_PRIMARY'
  | 'UNKNOWN_OUTCOME'
  | 'NOT_CONFIRMED'
  | 'NOT_CAUGHT_UP'
  | 'TOKEN_LOST'
  | 'INVALID_TOKEN'
  | 'VERSION_CONFLICT'
  | 'DEADLINE_EXCEEDED'
  | 'TOO_LARGE'
  | 'OVERLOADED'
  | 'UNSUPPORTED'
  | 'STORE_DIVERGED'
  | 'STORE_CHANGED'
  | 'HANDOVER_INCOMPLETE'
  | 'STORE_CORRUPT'
  | 'STORE_TOO_NEW'
  | 'RESTORE_UNFINISHED'
  | 'CHANGE_REFUSED'
  | 'NOT_A_MEMBER'
  | 'CLOSED';

/** A read or a write that did not succeed, or a node that cannot go on. See {@link ReplicationErrorCode}. */
export class ReplicationError extends QuorateError {
  static override readonly brand: string = '@quorate/replication-adapters#ReplicationError';

  declare readonly code: ReplicationErrorCode;

  /** True if this call wrote nothing and never will. Only `UNKNOWN_OUTCOME` is not definite. */
  get definite(): boolean {
    return this.code !== 'UNKNOWN_OUTCOME';
  }
}

/**
 * A store refused a writer that has an outdated epoch, or has not seen all of the log. Nothing was written. Code
 * `STALE_WRITER`.
 */
export class StaleWriterError extends QuorateError {
  static override readonly brand: string = '@quorate/replication-adapters#StaleWriterError';

  constructor(epoch: number, after: number, stored: { readonly epoch: number; readonly last: number }) {
    super(
      'STALE_WRITER',
      `a write of epoch ${String(epoch)} after entry ${String(after)} came to a store that is at epoch ` +
        `${String(stored.epoch)} and entry ${String(stored.last)}: another process writes to it`,
    );
  }
}
