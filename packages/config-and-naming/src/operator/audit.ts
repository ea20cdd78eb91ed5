// The audit log: releases as their histories keep them, and changes of access and evictions, which are kept below `audit/`.
import { randomId, type Runtime, systemRuntime } from '@quorate/runtime';
import type { Backend, EntryWrite } from '../contract.js';
import { diffValues, noteText, readRelease, type Release } from '../core/releases.js';
import { newestValues, rolloutOf, trialsOf } from '../core/rollout.js';

/** A change of configuration or of access. It names keys, never values or tokens. */
export interface AuditRecord {
  /** By the author's clock: milliseconds since the Unix epoch. */
  readonly at: number;
  readonly author?: string | undefined;
  readonly action: 'publish' | 'grant' | 'revoke' | 'evict';
  /** The namespace, the name of the token, or the service. */
  readonly subject: string;
  /** For people, such as `version 3 changes limit (sale)` or `reader of shop`. */
  readonly detail: string;
}

const AUDIT = 'audit/';

/** The write that records a change. */
export function auditWrite(
  change: Omit<AuditRecord, 'at'>,
  {
    author,
    runtime = systemRuntime,
  }: { readonly author?: string | undefined; readonly runtime?: Runtime | undefined },
): EntryWrite {
  return { key: AUDIT + randomId(runtime), value: JSON.stringify({ at: runtime.now(), author, ...change }) };
}

/**
 * Lists every grant, revocation and eviction, and the last 100 releases of each namespace, the newest first. A record is written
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

function describe(release: Release, previous: Release | undefined): string {
  const { version, note } = release;
  const keys = diffValues(previous ? newestValues(previous) : {}, newestValues(release)).map(
    ({ key }) => key,
  );
  return [
    `version ${String(version)} ${previous ? 'changes' : 'has'} ${keys.join(', ') || 'no value'}`,
    ...trialsOf(rolloutOf(release).trials, keys).map(({ to }) => `for ${JSON.stringify(to)}`),
    ...(note === undefined ? [] : [`(${noteText(note)})`]),
  ].join(' ');
}
