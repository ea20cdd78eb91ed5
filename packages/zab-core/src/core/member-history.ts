import type { Entry, Index } from '@quorate/durable-log';
import { type Configuration, decodeConfiguration, type Voters } from '@quorate/replicated-log/core';

interface Change {
  readonly index: Index;
  readonly configuration: Configuration;
}

/**
 * The configurations in a log. The newest one decides who votes from the moment its entry is in the log, committed or
 * not; truncating the entry restores the previous one. So a node's quorums depend on its log alone.
 */
export class MemberHistory {
  /** Sorted by index; each one applies up to the next. */
  private changes: Change[];
  voters: Voters = { incoming: [], outgoing: [] };

  /** `first` applies from `index` on; the configurations in `entries` replace it. */
  constructor(index: Index, first: Configuration, entries: readonly Entry[]) {
    this.changes = [{ index, configuration: first }];
    this.refresh();
    for (const entry of entries) if (entry.index > index) this.append(entry);
  }

  get newest(): Configuration {
    return this.last.configuration;
  }

  /** The index of the entry that {@link MemberHistory.newest} came from. */
  get newestIndex(): Index {
    return this.last.index;
  }

  /** The configuration as of `index`, which is not below the one of the last {@link MemberHistory.forget}. */
  at(index: Index): Configuration {
    const change = this.changes.findLast((one) => one.index <= index) ?? this.changes[0];
    return change?.configuration ?? this.newest;
  }

  /** The configuration as of `index`, and all later ones. */
  since(index: Index): readonly Configuration[] {
    const later = this.changes.filter((one) => one.index > index);
    return [this.at(index), ...later.map(({ configuration }) => configuration)];
  }

  /** An entry was appended to the log. */
  append(entry: Entry): void {
    if (entry.kind !== 'config') return;
    this.changes.push({ index: entry.index, configuration: decodeConfiguration(entry.data) });
    this.refresh();
  }

  /** Entries from `from` on were removed. */
  truncate(from: Index): void {
    if (this.newestIndex < from) return;
    this.changes = this.changes.filter(({ index }, at) => at === 0 || index < from);
    this.refresh();
  }

  /** A snapshot replaced the log; `configuration` applies from its index on. */
  restart(index: Index, configuration: Configuration): void {
    this.changes = [{ index, configuration }];
    this.refresh();
  }

  /** Removes configurations that are no longer needed, from before `index`. */
  forget(index: Index): void {
    while ((this.changes[1]?.index ?? Number.POSITIVE_INFINITY) <= index) this.changes.shift();
  }

  private get last(): Change {
    const last = this.changes.at(-1);
    if (last === undefined) throw new Error('invariant: there is a first configuration');
    return last;
  }

  private refresh(): void {
    const { voters, outgoing } = this.newest;
    this.voters = { incoming: voters, outgoing };
  }
}
