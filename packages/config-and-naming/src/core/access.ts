// Rights over HTTP. Tokens are kept in the backend as hashes, next to the configuration that they protect:
//
//   access/NAME ──▶ role, namespaces, hash of the secret          a token is NAME.SECRET
import { hash, timingSafeEqual } from 'node:crypto';

/** The rights of somebody who uses the HTTP interface. */
export interface Grant {
  /** The author of everything that is published with the token. No slash, no dot. */
  readonly name: string;
  /** Publishers may also read. */
  readonly role: 'reader' | 'publisher';
  /** Namespaces of the configuration; `*` for all, and for the registry. */
  readonly namespaces: readonly string[];
}

/** A grant in the backend. */
export interface StoredGrant extends Omit<Grant, 'name'> {
  readonly hash: string;
}

export const accessKey = (name: string): string => `access/${name}`;

export function hashOf(secret: string): string {
  return hash('sha256', secret, 'base64');
}

/** Whether a grant allows a role in a namespace. */
export function allows(grant: StoredGrant, role: Grant['role'], namespace: string): boolean {
  const isAmong = grant.namespaces.includes('*') || grant.namespaces.includes(namespace);
  return isAmong && (role === 'reader' || grant.role === 'publisher');
}

export function isSecretOf(grant: StoredGrant, secret: string): boolean {
  const [expected, given] = [Buffer.from(grant.hash), Buffer.from(hashOf(secret))];
  return expected.length === given.length && timingSafeEqual(expected, given);
}
