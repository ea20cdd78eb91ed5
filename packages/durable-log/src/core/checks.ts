import { integerOption, InvalidOptionError } from '@quorate/runtime';
import { isBytes } from '@quorate/runtime/internal';
import type { Index, PersistBatch, SnapshotMeta } from '../contract.js';
import { InvalidBatchError } from '../errors.js';
import { MAX_INDEX } from './log-shape.js';
import { MAX_MEMBERSHIP_BYTES } from './snapshot-format.js';

/** Checks everything about a batch that can be checked without its log. */
export function checkBatch({ state, entries }: PersistBatch): void {
  if (!Array.isArray(entries)) throw new InvalidBatchError('entries must be an array');
  if (state !== undefined && !isBytes(state)) {
    throw new InvalidBatchError('state must be a Uint8Array');
  }
}

/** Checks the arguments of a read. */
export function checkRead(from: Index, to: Index, maxBytes: number): void {
  integerOption('from', from, { min: 1, max: MAX_INDEX });
  integerOption('to', to, { min: 1, max: MAX_INDEX + 1 });
  integerOption('maxBytes', maxBytes);
}

/** Checks the description of a snapshot. */
export function checkMeta({ index, term, membership }: SnapshotMeta): void {
  integerOption('meta.index', index, { min: 1, max: MAX_INDEX });
  integerOption('meta.term', term, { max: MAX_INDEX });
  if (!isBytes(membership) || membership.length > MAX_MEMBERSHIP_BYTES) {
    throw new InvalidOptionError(
      'meta.membership',
      membership,
      `a Uint8Array of at most ${String(MAX_MEMBERSHIP_BYTES)} bytes`,
    );
  }
}

/** Checks that a snapshot covers everything that `compact` is to remove. */
export function checkCompact(to: Index, covered: Index): void {
  integerOption('to', to);
  if (to > covered) {
    throw new InvalidOptionError('to', to, `at most ${String(covered)}, which is what the snapshot covers`);
  }
}
