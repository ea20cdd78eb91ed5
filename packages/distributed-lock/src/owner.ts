/**
 * The owner of a claim: `CLIENT~RANDOM-cNUMBER`. It is all that every backend stores about a holder, so it carries the facts that other
 * processes need. The random part is unique among clients, and the number among the claims of one.
 */

/** The facts in the `owner` of a lease or holder. */
export interface LockOwner {
  /** The `client` of its `createLocks`, if that has one. */
  readonly client: string | undefined;
  /** Whether it took the lock with `atLeastMs`, as `once` does for a tick. */
  readonly hasAtLeastMs: boolean;
}

/** Returns a function that names each new claim of one client. */
export function ownerNames(client: string | undefined, random: string): (hasAtLeastMs: boolean) => string {
  const prefix = `${client === undefined ? '' : `${client}~`}${random}-`;
  let claims = 0;
  return (hasAtLeastMs) => `${prefix}${hasAtLeastMs ? '' : 'c'}${String(++claims)}`;
}

/** Reads the `owner` of a lease, or of a holder that `Locks.inspect` lists. */
export function readOwner(owner: string): LockOwner {
  const end = owner.lastIndexOf('~');
  return { client: end === -1 ? undefined : owner.slice(0, end), hasAtLeastMs: /-\d+$/.test(owner) };
}
