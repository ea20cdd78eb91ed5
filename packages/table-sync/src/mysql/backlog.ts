/** Turns the entries of the log into the work of the next round, and checks that the log continues the stored position. Pure. */
import { FIRST_OFFSET } from '../binlog/dump.js';
import type { LogEntry, LogPosition, RowsEntry } from '../binlog/entries.js';
import { Interruption, LogLost } from './interruptions.js';
import { Pending } from './pending.js';
import { comparePlaces, type FileOffset, type ResumePoints } from './position.js';
import type { TableGraph } from './table-graph.js';
import { type CommitProbe, Timeline } from './timeline.js';

/** The facts with which a reading of the log begins. */
export interface BacklogOptions {
  readonly graph: TableGraph;
  /** The end of the log before the catalog was read. The catalog shows all migrations up to there, and maybe later ones. */
  readonly cataloguedAt: FileOffset;
  /** Whether a crash of the source keeps every commit. */
  readonly isDurable: boolean;
  /** The stored places, or the reason for reading all tables. Then reading begins with the file of `cataloguedAt`. */
  readonly from: ResumePoints | { readonly reason: string };
}

interface Branch {
  readonly start: LogPosition;
  readonly changes: Pending;
}

/** The transaction that is being read. */
interface Transaction {
  /** Whether the copy has it already, or gets it with the tables that are read whole. */
  readonly isSkipped: boolean;
  readonly branch: Branch | undefined;
  isRelevant: boolean;
}

/** The log since the stored position. */
export class Backlog {
  readonly pending = new Pending();
  readonly timeline: Timeline;
  /** The place at which reading begins. */
  readonly start: FileOffset;
  /** The number of the last complete transaction that concerns the copy. */
  lastChange = 0;
  readonly #options: BacklogOptions;
  /** The prepared branches, the oldest first. */
  readonly #branches = new Map<string, Branch>();
  #transaction: Transaction | undefined;
  #previous: LogPosition | undefined;
  /** Until the log has reached it: the place up to which only XA branches matter. */
  #skipsTo: FileOffset | undefined;
  /** Until the log has reached it: the stored place that it has to pass. */
  #expected: LogPosition | undefined;

  constructor(options: BacklogOptions) {
    const { from, cataloguedAt } = options;
    this.#options = options;
    const isResumed = 'safe' in from;
    const start = isResumed ? from.start : { file: cataloguedAt.file, offset: FIRST_OFFSET, createdAt: 0 };
    this.start = start;
    this.timeline = new Timeline(start);
    this.#skipsTo = isResumed ? from.safe : cataloguedAt;
    this.#expected = isResumed ? from.seen : undefined;
  }

  /** Takes the next entry, and the place after it. Throws {@link LogLost} and {@link Interruption}. */
  add(entry: LogEntry, position: LogPosition): void {
    switch (entry.kind) {
      case 'file':
        this.#beginFile(entry.followsCrash, position);
        break;
      case 'begin': {
        const start = this.timeline.latest.last;
        const branch = entry.isBranch ? { start, changes: new Pending() } : undefined;
        this.#transaction = { isSkipped: this.#skipsTo !== undefined, branch, isRelevant: false };
        break;
      }
      case 'rows':
        this.#addRows(entry, position);
        break;
      case 'migration':
        this.#addMigration(entry, position);
        break;
      case 'unreadable':
        this.#markAll(entry.reason);
        break;
      case 'end':
        this.#end(entry, position);
        break;
      case 'checkpoint':
        this.timeline.checkpoint(entry.file);
        break;
      case 'idle':
    }
    this.#previous = position;
    if (this.#expected !== undefined) this.#verify(this.#expected, position);
    if (this.#transaction !== undefined) return;
    this.timeline.latest.last = position;
    if (this.#skipsTo !== undefined && comparePlaces(position, this.#skipsTo) >= 0) this.#stopSkipping();
  }

  /** Moves the safe position. The log must have been read up to the probe's place. */
  advance(probe: CommitProbe): void {
    this.timeline.advance(probe, (xid) => this.#branches.has(xid));
  }

  /** The places to store with a snapshot that began after the last `advance`. The log must have been read past the snapshot. */
  progress(): ResumePoints | undefined {
    const { safe, latest } = this.timeline;
    return (
      safe && {
        safe: safe.last,
        start: safe.oldestBranch ?? safe.last,
        seen: safe === latest ? safe.last : latest.end,
      }
    );
  }

  #beginFile(followsCrash: boolean, position: LogPosition): void {
    const { from, isDurable } = this.#options;
    if (this.#previous === undefined) {
      if ('safe' in from && from.start.createdAt !== position.createdAt)
        throw new LogLost(`the source's log was reset: ${position.file} is another file than before`);
      return;
    }
    if (followsCrash && !isDurable)
      throw new LogLost(
        'the source has crashed, and may have lost commits, because sync_binlog and innodb_flush_log_at_trx_commit were not both 1',
      );
    if (this.#transaction !== undefined) this.#close(this.#previous);
  }

  #verify(expected: LogPosition, position: LogPosition): void {
    if (comparePlaces(position, expected) < 0) return;
    if (position.file !== expected.file || position.createdAt !== expected.createdAt)
      throw new LogLost("the source's log has lost transactions that the copy has");
    this.#expected = undefined;
  }

  #stopSkipping(): void {
    const { from, graph } = this.#options;
    this.#skipsTo = undefined;
    if ('safe' in from) this.timeline.resumeHere();
    else
      for (const table of graph.followed)
        this.pending.markWhole(table, { sequence: this.timeline.latest.sequence, reason: from.reason });
  }

  /** The place for the changes of the present transaction, with their sequence. Undefined if they are skipped. */
  #destination(): { readonly changes: Pending; readonly sequence: number } | undefined {
    const transaction = this.#transaction;
    if (transaction?.branch !== undefined) return { changes: transaction.branch.changes, sequence: 0 };
    if (transaction === undefined || transaction.isSkipped) return undefined;
    transaction.isRelevant = true;
    return { changes: this.pending, sequence: this.timeline.latest.sequence + 1 };
  }

  #addRows(entry: RowsEntry, position: LogPosition): void {
    const table = this.#options.graph.find(entry.table);
    const destination = table && this.#destination();
    if (table === undefined || destination === undefined) return;
    const { changes, sequence } = destination;
    const rows = entry.read(table.layout);
    for (const row of rows ?? []) changes.addRow(table, row, sequence);
    if (rows !== undefined) return;
    const reason = `the log has rows of ${table.name} that do not fit its definition`;
    if (comparePlaces(position, this.#options.cataloguedAt) >= 0) throw new Interruption(reason);
    changes.markUnknown(table, { sequence, reason });
  }

  #addMigration(entry: Extract<LogEntry, { kind: 'migration' }>, position: LogPosition): void {
    const { tables, schemas, onlyIfMissing } = entry;
    const { graph, cataloguedAt } = this.#options;
    if (!graph.concerns(tables, schemas)) return;
    const migrated = graph.among(tables, schemas);
    // Applications run this at each start. If the table was missing, the statement that removed it has had it read whole.
    if (onlyIfMissing === true && migrated.length > 0) return;
    const names = [...tables.map(({ name }) => name), ...schemas].join(', ');
    if (comparePlaces(position, cataloguedAt) >= 0) throw new Interruption(`${names} was migrated`);
    // An ancestor that is gone has no links, and its last changes may have cascaded anywhere.
    if (migrated.length === 0) this.#markAll(`${names} was dropped`);
    const destination = this.#destination();
    for (const table of migrated)
      destination?.changes.markUnknown(table, {
        sequence: destination.sequence,
        reason: `${table.name} was migrated`,
      });
  }

  #markAll(reason: string): void {
    const destination = this.#destination();
    for (const table of this.#options.graph.followed)
      destination?.changes.markWhole(table, { sequence: destination.sequence, reason });
  }

  #end(entry: Extract<LogEntry, { kind: 'end' }>, position: LogPosition): void {
    const transaction = this.#transaction ?? { isSkipped: true, branch: undefined, isRelevant: false };
    const { branch } = transaction;
    this.#transaction = { ...transaction, branch: undefined };
    if (entry.outcome === 'commit') {
      if (branch !== undefined) this.#commit(branch);
      this.#close(position);
      return;
    }
    const { xid, outcome } = entry;
    const prepared = this.#branches.get(xid);
    this.#branches.delete(xid);
    if (outcome === 'xa prepare' && branch !== undefined) this.#branches.set(xid, branch);
    else if (outcome === 'xa commit' && prepared !== undefined) this.#commit(prepared);
    else if (outcome === 'xa commit')
      this.#markAll('an XA branch was committed whose rows are in an earlier part of the log');
    this.#close(position, { xid, isCommit: outcome === 'xa commit' });
  }

  #commit({ changes }: Branch): void {
    const destination = changes.isEmpty ? undefined : this.#destination();
    destination?.changes.addBranch(changes, destination.sequence);
  }

  #close(end: LogPosition, branch?: { readonly xid: string; readonly isCommit: boolean }): void {
    const [oldest] = this.#branches.values();
    this.timeline.add(end, oldest?.start, branch);
    if (this.#transaction?.isRelevant === true) this.lastChange = this.timeline.latest.sequence;
    this.#transaction = undefined;
  }
}
