/** The errors about a store's history. Each says what to do. */
import type { Lineage } from '../core/lineage.js';
import { ReplicationError } from '../errors.js';

/** This node's store is not of the group that the members form. */
export function foreignStore({ began, origin }: Lineage, members: readonly string[]): ReplicationError {
  const others = members.join(', ');
  return new ReplicationError(
    'STORE_DIVERGED',
    began === 'restored' && origin === undefined
      ? `this store was restored from a backup, and the group still has its data on ${others}. To replace one node, empty it: ` +
          'the node copies from the others. To set the whole group back to the backup, stop the others and empty their stores'
      : `this store is of another group than that of ${others}. Give this node its own store back, or save what you need ` +
          'from this one and empty it: the node then copies from the others',
  );
}

/** A member's store is not of this group. */
export function foreignMember(member: string): ReplicationError {
  return new ReplicationError(
    'STORE_DIVERGED',
    `${member} has the store of another group, or one from a backup, and counts as absent until that is emptied`,
  );
}

/** This node's store may have keys whose deletions nobody remembers. */
export function outdatedStore(): ReplicationError {
  return new ReplicationError(
    'STORE_DIVERGED',
    'this store is an earlier copy, and the group has forgotten deletions since, so deleted keys would come back. ' +
      'Save what you need from it and empty it: the node then copies from the others',
  );
}

/** A member has seen this node's store further than it is. */
export function storeWentBack(member: string): ReplicationError {
  return new ReplicationError(
    'STORE_CHANGED',
    `this store is an earlier copy of the one that ${member} knows; the node copies what it lacks from the others`,
  );
}

/** The store's content is not what the running node wrote. */
export function storeChanged(): ReplicationError {
  return new ReplicationError(
    'STORE_CHANGED',
    'the store was emptied, set back or replaced while this node ran, or another process writes to it; the node opens it again',
  );
}

/** The store was replaced by another one while the node ran. */
export function storeReplaced(): ReplicationError {
  return new ReplicationError(
    'STORE_DIVERGED',
    'the store was replaced by another one while this node ran. Put its own back, or save what you need from this one ' +
      'and empty it: the node then copies from the others',
  );
}

/** The only copy has lost writes. */
export function onlyStoreLost(): ReplicationError {
  return new ReplicationError(
    'STORE_DIVERGED',
    'the store has lost acknowledged writes, and the group has no other member to copy them from. Restore a backup, ' +
      'or continue with what is left; then start the node again',
  );
}
