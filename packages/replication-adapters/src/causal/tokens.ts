import { VersionVector } from '@quorate/logical-clocks';
import { type CausalChange, dotOf } from '../core/causal.js';
import { ReplicationError } from '../errors.js';

/** A version vector as text, for notes and tokens. */
export const formatApplied = (applied: VersionVector): string =>
  Buffer.from(applied.encode()).toString('base64url');

/** Reads a version vector from the notes. */
export const parseApplied = (text: string): VersionVector =>
  text === '' ? VersionVector.empty : VersionVector.decode(Buffer.from(text, 'base64url'));

/** Reads the token of a user. Throws `INVALID_TOKEN`. */
export function parseToken(token: unknown): VersionVector {
  try {
    if (typeof token === 'string') return VersionVector.decode(Buffer.from(token, 'base64url'));
  } catch {
    // The error below says what is wrong.
  }
  throw new ReplicationError(
    'INVALID_TOKEN',
    `${JSON.stringify(token)} is not a token of a write or a read in this mode`,
  );
}

/**
 * Covers everything that a node has applied, and these changes, which may be in the store before that is noted. `text` is
 * `applied` as the notes have it, once there are any.
 */
export function tokenWith(
  applied: VersionVector,
  text: string,
  changes: readonly (CausalChange | undefined)[],
): string {
  let seen = applied;
  for (const change of changes)
    if (change !== undefined && !seen.covers(dotOf(change))) seen = seen.with(change.at.node, change.counter);
  return seen === applied && text !== '' ? text : formatApplied(seen);
}
