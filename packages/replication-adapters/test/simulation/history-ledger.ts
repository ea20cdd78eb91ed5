import type { Entry } from '@quorate/replication-adapters';
import { decodeChange } from '../../src/core/causal.js';
import { decodeVersions, latest } from '../../src/core/versions.js';

export type Mode = 'primary' | 'quorum' | 'multi-primary' | 'causal';

/** One write or deletion. Each key is changed by one client, one change after the other. */
export interface Change {
  readonly key: string;
  readonly value: string | undefined;
  /** The node that took it. */
  readonly by: string;
  /** The nodes whose stores have it, or had it until a later change. */
  readonly holders: Set<string>;
  token?: string;
  /** The mode allows its loss. */
  mayBeLost?: boolean;
}

/** The value that an entry of a mode stands for. */
export function valueOf(mode: Mode, entry: Entry | undefined): string | undefined {
  let bytes = entry?.value;
  if (bytes !== undefined && mode !== 'primary')
    bytes = mode === 'causal' ? decodeChange(bytes).value : latest(decodeVersions(bytes))?.value;
  return bytes && (JSON.parse(Buffer.from(bytes).toString()) as string);
}

/** All changes that clients have begun, and so the values that a read may return. */
export class Ledger {
  readonly changes = new Map<string, Change[]>();

  begin(key: string, value: string | undefined, by: string): Change {
    const change = { key, value, by, holders: new Set<string>() };
    this.changes.set(key, [...(this.changes.get(key) ?? []), change]);
    return change;
  }

  find(key: string, value: string | undefined): Change | undefined {
    return this.changes.get(key)?.find((change) => change.value === value);
  }

  /** A store loses its content. Where the mode acknowledges with one copy, the changes that only it has may go with it. */
  lose(node: string, acknowledgesAlone: boolean): void {
    for (const change of [...this.changes.values()].flat()) {
      change.holders.delete(node);
      if (acknowledgesAlone && change.holders.size === 0) change.mayBeLost = true;
    }
  }

  /** The last acknowledged change of each key that a node has, and at least `others` more. */
  heldBy(node: string, others: number): readonly Change[] {
    return [...this.changes.values()].flatMap(
      (changes) =>
        changes.findLast(
          ({ token, holders }) => token !== undefined && holders.has(node) && holders.size > others,
        ) ?? [],
    );
  }

  /** The last change of a key that must not be lost. */
  promised(key: string): Change | undefined {
    return this.changes
      .get(key)
      ?.findLast(({ token, mayBeLost }) => token !== undefined && mayBeLost !== true);
  }

  /** Whether a value is that of a promised change, or of a later one. */
  allows(key: string, value: string | undefined, promised: Change | undefined): boolean {
    const changes = this.changes.get(key) ?? [];
    if (promised === undefined || promised.mayBeLost === true)
      return value === undefined || this.find(key, value) !== undefined;
    return changes.slice(changes.indexOf(promised)).some((change) => change.value === value);
  }
}
