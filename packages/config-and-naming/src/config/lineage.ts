// A version number means something only within the history of its namespace. So each namespace has an identity, and a service
// compares what the store has with the release that it holds:
//
//   the same identity, and the held release is an ancestor ──▶ continued   the service follows
//   the same identity, and it is not ─────────────────────────▶ set back    it follows, and says what was lost
//   another identity ─────────────────────────────────────────▶ foreign     it keeps its values, and says so
//
// An identity is a list of ids, and two are the same if they share one. `reconcile` joins two.
import { hash } from 'node:crypto';
import { randomId, type Runtime } from '@quorate/runtime';
import { entryOf } from '../mirror/bounded-backend.js';
import type { Backend, BackendCall, Entry, EntryWrite } from '../contract.js';
import {
  headPrefix,
  historyPrefix,
  identityKey,
  KEPT_RELEASES,
  type Release,
  releaseKey,
  versionKey,
} from '../core/releases.js';

/** The release that a service has in force. */
export interface HeldRelease {
  readonly release: Release;
  /** As it is kept in the backend. */
  readonly text: string;
  /** Empty if it is not known yet. */
  readonly identity: readonly string[];
}

/** The history of a store, compared with a held release. */
export interface Relation {
  readonly kind: 'continued' | 'set back' | 'foreign';
  /** The identity of the store, joined with that of the held release. */
  readonly identity: readonly string[];
  /** Stores that identity. Empty if the store has it already. */
  readonly writes: readonly EntryWrite[];
}

const MAX_IDS = 20;

/** The identity of one namespace in a backend. */
export class Lineage {
  readonly #backend: Backend;
  readonly #runtime: Runtime;
  readonly #namespace: string;

  constructor(backend: Backend, runtime: Runtime, namespace: string) {
    this.#backend = backend;
    this.#runtime = runtime;
    this.#namespace = namespace;
  }

  /** Compares the store, whose newest release is `newest`, with what a service holds. */
  async relate(
    newest: Release | undefined,
    held: HeldRelease | undefined,
    call?: BackendCall,
  ): Promise<Relation> {
    const descends = async (): Promise<boolean | undefined> =>
      held === undefined || newest === undefined || this.#isAncestor(held, newest, call);
    // A store that lives in its services begins anew with them, on each side of a partition.
    if (!this.#backend.capabilities.durable)
      return { kind: (await descends()) === false ? 'set back' : 'continued', identity: [], writes: [] };

    const key = identityKey(this.#namespace);
    const entry = await entryOf(this.#backend, key, call);
    const known = held?.identity ?? [];
    const stored = entry === undefined ? await this.#firstIdentity(newest, known, call) : idsOf(entry.value);
    // Asked last, so that a store which is replaced meanwhile cannot pass for a descendant.
    const isAncestor = await descends();
    const identity = [...new Set([...stored, ...known])].slice(-MAX_IDS);
    const value = JSON.stringify(identity);
    const writes = value === entry?.value ? [] : [{ key, value, ifRevision: entry?.revision ?? 0 }];
    const isSame = isAncestor === true || known.length === 0 || known.some((id) => stored.includes(id));
    return { kind: !isSame ? 'foreign' : isAncestor === false ? 'set back' : 'continued', identity, writes };
  }

  /** Whether the store still has a release that was read from it: it may have been replaced since. */
  async has(release: Release, text: string, call?: BackendCall): Promise<boolean> {
    for (const key of [versionKey(this.#namespace, release.version), releaseKey(this.#namespace)])
      if ((await entryOf(this.#backend, key, call))?.value === text) return true;
    return false;
  }

  /**
   * The writes that tie a publish to the content of `current`, because an entry of another history may have its revision. Each
   * release leaves a key that is named after its hash, and the next one needs that key.
   */
  async succession(current: Entry | undefined): Promise<(next: Release) => readonly EntryWrite[]> {
    if (!this.#backend.capabilities.durable) return () => [];
    const prefix = headPrefix(this.#namespace);
    const { entries } = await this.#backend.get(prefix);
    const own = current && prefix + hashOf(current.value);
    const earlier = entries.map(({ key, revision }) => ({
      key,
      value: null,
      ...(key === own && { ifRevision: revision }),
    }));
    return (next) => {
      const key = prefix + hashOf(JSON.stringify(next));
      return [...earlier.filter((one) => one.key !== key), { key, value: '' }];
    };
  }

  /** Undefined if the held version is too old to be kept. */
  async #isAncestor(
    { release, text }: HeldRelease,
    newest: Release,
    call?: BackendCall,
  ): Promise<boolean | undefined> {
    if (newest.version < release.version) return false;
    if (newest.version - release.version >= KEPT_RELEASES) return undefined;
    return (await entryOf(this.#backend, versionKey(this.#namespace, release.version), call))?.value === text;
  }

  /** Releases without an identity get one from the oldest of them, so that all services and all backups agree on it. */
  async #firstIdentity(
    newest: Release | undefined,
    known: readonly string[],
    call?: BackendCall,
  ): Promise<readonly string[]> {
    if (newest === undefined) return known.length > 0 ? known : [randomId(this.#runtime)];
    const { entries } = await this.#backend.get(historyPrefix(this.#namespace), call);
    const [oldest] = [...entries].sort((one, other) => (one.key < other.key ? -1 : 1));
    return [hashOf(oldest?.value ?? JSON.stringify(newest))];
  }
}

function hashOf(text: string): string {
  return hash('sha256', text).slice(0, 32);
}

/** An entry that is no identity has no ids, and is replaced. */
function idsOf(text: string): readonly string[] {
  try {
    return (JSON.parse(text) as unknown[]).filter((id) => typeof id === 'string');
  } catch {
    return [];
  }
}
