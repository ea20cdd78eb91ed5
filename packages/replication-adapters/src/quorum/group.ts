/** A group without a centre as one node sees it, and the two calls that reach the copy of any member. */
import type { Runtime } from '@quorate/runtime';
import { ByteWriter } from '@quorate/runtime/bytes';
import type { Transport } from '@quorate/transport';
import type { Codec } from '../contract.js';
import { decodeVersions, encodeVersions, merged, type Versions } from '../core/versions.js';
import type { FailureReporter } from '../failures.js';
import type { KeyStore, Owners } from './key-store.js';

/** The parts of a node in a group without a centre. */
export interface QuorumParts<T> {
  readonly report: FailureReporter;
  readonly transport: Transport;
  readonly runtime: Runtime;
  readonly keys: KeyStore;
  readonly members: readonly string[];
  readonly owners: Owners;
  /** The nodes that stand in for owners that cannot be reached, in the order of the owners. */
  readonly substitutes: Owners;
  readonly r: number;
  readonly w: number;
  readonly codec: Codec<T>;
  readonly merge: ((values: readonly T[]) => T) | undefined;
  readonly maxValueBytes: number;
  readonly antiEntropyMs: number;
  readonly movePauseMs: number;
  readonly keepDeletionsMs: number;
}

/** How long one node may take to answer one question. */
export const ANSWER_MS = 2_000;

/** The versions that a node has of a key. */
export async function versionsAt<T>(
  { keys, transport }: QuorumParts<T>,
  owner: string,
  key: string,
): Promise<Versions> {
  if (owner === transport.self) return keys.get(key);
  return decodeVersions(await transport.request(owner, 'get', Buffer.from(key), { timeoutMs: ANSWER_MS }));
}

/** Resolves when a node has merged the versions with its own, and stored them. */
export async function storeAt<T>(
  { keys, transport }: QuorumParts<T>,
  owner: string,
  key: string,
  versions: Versions,
): Promise<void> {
  if (owner === transport.self) {
    await keys.update(key, (current) => merged(current, versions));
    return;
  }
  const question = new ByteWriter().string(key).bytes(encodeVersions(versions)).finish();
  await transport.request(owner, 'merge', question, { timeoutMs: ANSWER_MS });
}
