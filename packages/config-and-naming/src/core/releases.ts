// How a namespace is kept in a backend: one entry with the values in force, and one for each release that is remembered.
//
//   config/shop/release           the newest release
//   config/shop/history/00000012  release 12, for `history` and `rollback`
//   config/shop/drafts/sale       a draft, which no service reads
//   config/shop/identity          tells this history from any other; see `lineage.ts`
//   config/shop/head/HASH         names the newest release by its content
//
// A publish writes both at once, on the condition that the first one has not changed: of two publishers one wins.
import { identifierOption, InvalidOptionError } from '@quorate/runtime';
import type { Entry, EntryWrite } from '../contract.js';
import { ConfigError } from '../errors.js';
import { MAX_VALUE_BYTES } from './checked-writes.js';
import { type Audience, isObject, type Trial } from './rollout.js';

/** The values of a namespace as they were published once. */
export interface Release {
  /** 1 for the first one; rises by 1. */
  readonly version: number;
  /** The published value of each key, before its schema, with those of the newest trial. */
  readonly values: Readonly<Record<string, unknown>>;
  /** The part of the fleet that has the newest trial. Undefined: there is none. */
  readonly to?: Audience | undefined;
  /** While there is a trial: the values of instances that are in none. */
  readonly before?: Readonly<Record<string, unknown>> | undefined;
  /** The trials that run, the newest last. */
  readonly trials?: readonly Trial[] | undefined;
  /** The publisher's name, if there was one. */
  readonly author?: string | undefined;
  /** Why, if that was said. */
  readonly note?: string | undefined;
  /** When, by the publisher's clock: milliseconds since the Unix epoch. */
  readonly at: number;
}

/** Values that are checked and stored, but not in force. */
export interface Draft extends Pick<Release, 'values' | 'author' | 'note' | 'at'> {
  readonly name: string;
  /** The version that was in force when it was saved. */
  readonly basedOn: number;
}

/** A message of `config.releases`. Resume after `release.version`. */
export interface ReleaseEvent {
  /** `release`: the next version. `resync`: history is gone or is another one, and this is the newest version. */
  readonly type: 'release' | 'resync';
  readonly release: Release;
}

/** A key whose value differs between two versions. Undefined: it has no published value there. */
export interface ValueChange {
  readonly key: string;
  readonly from: unknown;
  readonly to: unknown;
}

/** Version 0: nothing was published. */
export const NO_RELEASE: Release = { version: 0, values: {}, at: 0 };

/** Older releases are forgotten. */
export const KEPT_RELEASES = 100;

const folderOf = (namespace: string): string => `config/${namespace}/`;
export const releaseKey = (namespace: string): string => `${folderOf(namespace)}release`;
export const identityKey = (namespace: string): string => `${folderOf(namespace)}identity`;
export const headPrefix = (namespace: string): string => `${folderOf(namespace)}head/`;
export const historyPrefix = (namespace: string): string => `${folderOf(namespace)}history/`;
export const draftsPrefix = (namespace: string): string => `${folderOf(namespace)}drafts/`;
export const versionKey = (namespace: string, version: number): string =>
  historyPrefix(namespace) + String(version).padStart(8, '0');

/** A namespace is part of a key, so it has no slash. */
export function nameOption(option: string, value: unknown): string {
  const name = identifierOption(option, value);
  if (name.includes('/') || name.length > 100)
    throw new InvalidOptionError(option, value, 'at most 100 characters without a slash');
  return name;
}

/** Throws `CONFIG_INVALID` for an entry that is no release. */
export function readRelease({ key, value }: Entry): Release {
  try {
    const release = JSON.parse(value) as Release;
    if (Number.isSafeInteger(release.version) && isObject(release.values)) return release;
  } catch {
    // The parser's error is dropped: it quotes the value.
  }
  throw new ConfigError('CONFIG_INVALID', `${key} is not a release; delete that entry, and publish again`);
}

/** A note for people. A stored one may be any JSON. */
export function noteText(note: unknown): string {
  return typeof note === 'string' ? note : JSON.stringify(note);
}

/** The writes that publish a release after the one that `current` holds. */
export function releaseWrites(
  namespace: string,
  release: Release,
  current: Entry | undefined,
): readonly EntryWrite[] {
  const value = JSON.stringify(release);
  const bytes = Buffer.byteLength(value);
  if (bytes > MAX_VALUE_BYTES)
    throw new InvalidOptionError(
      `the size of ${namespace}`,
      bytes,
      `at most ${String(MAX_VALUE_BYTES)} bytes of JSON`,
    );
  const forgotten = release.version - KEPT_RELEASES;
  return [
    { key: releaseKey(namespace), value, ifRevision: current?.revision ?? 0 },
    { key: versionKey(namespace, release.version), value },
    ...(forgotten > 0 ? [{ key: versionKey(namespace, forgotten), value: null }] : []),
  ];
}

export function diffValues(from: Release['values'], to: Release['values']): ValueChange[] {
  return Object.keys({ ...from, ...to })
    .filter((key) => JSON.stringify(from[key]) !== JSON.stringify(to[key]))
    .map((key) => ({ key, from: from[key], to: to[key] }));
}

/** The events for a reader that has seen version `after`, of which it knows `last`. `kept` has the newest first. */
export function eventsAfter(
  kept: readonly Release[],
  after: number,
  last: Partial<Release> | undefined,
): readonly ReleaseEvent[] {
  const [newest = NO_RELEASE] = kept;
  const missed = kept.filter(({ version }) => version > after).reverse();
  // A restore or a weak backend can replace a version by another one with the same number.
  const same = kept.find(({ version }) => version === after);
  const isReplaced =
    last !== undefined &&
    same !== undefined &&
    (last.values ? JSON.stringify(same) !== JSON.stringify(last) : same.at !== last.at);
  if (isReplaced || missed.length !== newest.version - after) return [{ type: 'resync', release: newest }];
  return missed.map((release) => ({ type: 'release', release }));
}
