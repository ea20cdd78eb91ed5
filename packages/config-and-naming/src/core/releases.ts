// How a namespace is kept in a backend: one entry with the values in force, and one for each release that is remembered.
//
//   config/shop/release           the newest release
//   config/shop/history/00000012  release 12, for `history` and `rollback`
//   config/shop/drafts/sale       a draft, which no service reads
//
// A publish writes both at once, on the condition that the first one has not changed: of two publishers one wins.
import { identifierOption, InvalidOptionError } from '@quorate/runtime';
import type { Entry, EntryWrite } from '../contract.js';
import type { Audience } from './rollout.js';

/** The values of a namespace as they were published once. */
export interface Release {
  /** 1 for the first one; rises by 1. */
  readonly version: number;
  /** The published value of each key, before its schema. */
  readonly values: Readonly<Record<string, unknown>>;
  /** The part of the fleet that has these values already. Undefined: everybody. */
  readonly to?: Audience | undefined;
  /** The values of the others: those of the last release for everybody. */
  readonly before?: Readonly<Record<string, unknown>> | undefined;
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
const KEPT_RELEASES = 100;

const folderOf = (namespace: string): string => `config/${namespace}/`;
export const releaseKey = (namespace: string): string => `${folderOf(namespace)}release`;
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

export function readRelease({ value }: Entry): Release {
  return JSON.parse(value) as Release;
}

/** The writes that publish a release after the one that `current` holds. */
export function releaseWrites(
  namespace: string,
  release: Release,
  current: Entry | undefined,
): readonly EntryWrite[] {
  const value = JSON.stringify(release);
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

/** The events for a reader that has seen version `after`, which was `last` if that is known. `kept` has the newest first. */
export function eventsAfter(
  kept: readonly Release[],
  after: number,
  last: Release | undefined,
): readonly ReleaseEvent[] {
  const [newest = NO_RELEASE] = kept;
  const missed = kept.filter(({ version }) => version > after).reverse();
  // A weak backend can replace a version by another one with the same number.
  const same = kept.find(({ version }) => version === after);
  const isReplaced =
    last !== undefined && same !== undefined && JSON.stringify(same) !== JSON.stringify(last);
  if (isReplaced || missed.length !== newest.version - after) return [{ type: 'resync', release: newest }];
  return missed.map((release) => ({ type: 'release', release }));
}
