// The audit log: releases as their histories keep them, and changes of access, which are kept below `audit/`.
import type { Backend } from './contract.js';
import { diffValues, readRelease, type Release } from './core/releases.js';

/** A change of configuration or of access. It names keys, never values or tokens. */
export interface AuditRecord {
  /** By the author's clock: milliseconds since the Unix epoch. */
  readonly at: number;
  readonly author?: string | undefined;
  readonly action: 'publish' | 'grant' | 'revoke';
  /** The namespace, or the name of the token. */
  readonly subject: string;
  /** For people, such as `version 3 changes limit (sale)` or `reader of shop`. */
  readonly detail: string;
}

export const AUDIT = 'audit/';

/**
 * Lists every grant and revocation, and the last 100 releases of each namespace, the newest first. A record is written
 * atomically with its change. Reads and refused requests are not recorded.
 */
export async function auditLog(backend: Backend): Promise<readonly AuditRecord[]> {
  const [access, config] = await Promise.all([backend.get(AUDIT), backend.get('config/')]);
  const records = access.entries.map(({ value, revision }) => ({
    revision,
    record: JSON.parse(value) as AuditRecord,
  }));
  const previous = new Map<string, Release>();
  for (const entry of [...config.entries].sort((one, other) => (one.key < other.key ? -1 : 1))) {
    const [, subject = '', kind] = entry.key.split('/');
    if (kind !== 'history') continue;
    const release = readRelease(entry);
    const detail = describe(release, previous.get(subject));
    previous.set(subject, release);
    records.push({
      revision: entry.revision,
      record: { at: release.at, author: release.author, action: 'publish', subject, detail },
    });
  }
  return records
    .sort((one, other) => other.revision - one.revision || other.record.at - one.record.at)
    .map(({ record }) => record);
}

function describe({ version, values, to, note }: Release, previous: Release | undefined): string {
  const keys = diffValues(previous?.values ?? {}, values).map(({ key }) => key);
  return [
    `version ${String(version)} ${previous ? 'changes' : 'has'} ${keys.join(', ') || 'no value'}`,
    ...(to ? [`for ${JSON.stringify(to)}`] : []),
    ...(note === undefined ? [] : [`(${note})`]),
  ].join(' ');
}
