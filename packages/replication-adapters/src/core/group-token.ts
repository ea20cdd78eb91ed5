/** Tokens and versions that name the group whose log they count in, such as `7.1042@mZ3x0b_Qk1Aa`. */
import { ReplicationError } from '../errors.js';

const NAMED = /^([^@]+)@([\w-]{1,64})$/;

/** Adds the origin of a group to a place in its log. */
export function withOrigin(place: string, origin: string | undefined): string {
  return origin === undefined ? place : `${place}@${origin}`;
}

/** Takes apart what {@link withOrigin} wrote. Anything else is left to the parser of places. */
export function splitToken(token: string): { readonly place: string; readonly origin: string | undefined } {
  const match = typeof token === 'string' ? NAMED.exec(token) : null;
  return { place: match?.[1] ?? token, origin: match?.[2] };
}

/** The error for a token of another history. */
export function foreignToken(token: string): ReplicationError {
  return new ReplicationError(
    'TOKEN_LOST',
    `${JSON.stringify(token)} is a token of another group, or of this one before it started over; continue without the token`,
  );
}

/** The error for a version of another history. */
export function foreignVersion(version: string): ReplicationError {
  return new ReplicationError(
    'VERSION_CONFLICT',
    `${JSON.stringify(version)} is a version of another group, or of this one before it started over; read the key again`,
  );
}
