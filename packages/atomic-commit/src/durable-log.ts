import type { Decision, DecisionLog, Outcome } from '@quorate/atomic-commit';
import type { Entry, LogStorage } from '@quorate/durable-log';
import { integerOption, optionNames } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { decodeDecision, type DecisionRecord, encodeDecision } from './core/decision-format.js';

/** Options of {@link logDecisions}. */
export interface LogDecisionsOptions {
  /**
   * How many completed decisions can still be asked for.
   * @defaultValue 10_000
   */
  readonly keep?: number;
}

/**
 * Decisions in a log on this machine, such as `createFileLog({ directory })` of `@quorate/durable-log/file`: the fastest
 * kind, because concurrent decisions share one sync.
 *
 * Only the process that has the log open can finish its transactions. If it dies, locks stay until it is back; if its disk is
 * lost, a decision may be too. Loads the storage at the first use. The caller closes it, after the transaction manager.
 */
export function logDecisions(storage: LogStorage, options: LogDecisionsOptions = {}): DecisionLog {
  optionNames('options', options, { keep: true });
  return new LogDecisions(storage, integerOption('keep', options.keep ?? 10_000));
}

interface Known {
  readonly outcome: Outcome;
  readonly receipts: Readonly<Record<string, string>>;
  readonly complete: boolean;
}

const READ_BYTES = 1_048_576;
const MAX_RECORD_BYTES = 1_048_576;
/** Entries after which a snapshot takes their place. */
const SNAPSHOT_ENTRIES = 20_000;

class LogDecisions implements DecisionLog {
  readonly exclusive = true;
  /** All outcomes, the oldest first. */
  readonly #known = new Map<string, Known>();
  /** Completed ones among them. */
  #completed = 0;
  /** Outcomes that nobody may follow yet. A write that failed stays here: only a restart tells whether the disk has it. */
  readonly #unsynced = new Map<string, Promise<void>>();
  #last = 0;
  #snapshotAt = 0;
  #loaded: Promise<void> | undefined;
  #compacting = false;

  constructor(
    private readonly storage: LogStorage,
    private readonly keep: number,
  ) {}

  async decide({ id, receipts }: Decision, outcome: Outcome): Promise<Outcome> {
    await this.#load();
    const stored = this.#known.get(id);
    if (stored !== undefined) {
      await this.#unsynced.get(id);
      return stored.outcome;
    }
    const written = this.#append({ kind: outcome, id, receipts }, true);
    this.#unsynced.set(id, written);
    await written;
    this.#unsynced.delete(id);
    return outcome;
  }

  async find(id: string): Promise<Outcome | undefined> {
    await this.#load();
    const outcome = this.#known.get(id)?.outcome;
    await this.#unsynced.get(id);
    return outcome;
  }

  async unfinished(prefix: string): Promise<readonly Decision[]> {
    await this.#load();
    return [...this.#known]
      .filter(([id, { outcome, complete }]) => outcome === 'commit' && !complete && id.startsWith(prefix))
      .filter(([id]) => !this.#unsynced.has(id))
      .map(([id, { receipts }]) => ({ id, receipts }));
  }

  async complete(ids: readonly string[]): Promise<void> {
    await this.#load();
    // Losing this costs nothing: recovery would look once more.
    for (let from = 0; from < ids.length; from += 1_000)
      await this.#append({ kind: 'complete', ids: ids.slice(from, from + 1_000) }, false);
    await this.#compact();
  }

  async openEpoch(epoch: Decision): Promise<void> {
    await this.decide(epoch, 'commit');
  }

  async hasEpoch(epoch: string): Promise<boolean> {
    return (await this.find(epoch)) !== undefined;
  }

  async #append(record: DecisionRecord, sync: boolean): Promise<void> {
    this.#apply(record);
    const entry: Entry = { index: ++this.#last, term: 1, kind: 'command', data: encodeDecision(record) };
    await this.storage.write({ entries: [entry] }, { sync });
  }

  #apply(record: DecisionRecord): void {
    if (record.kind !== 'complete') {
      const complete = record.kind === 'abort';
      if (complete) this.#completed++;
      this.#known.set(record.id, { outcome: record.kind, receipts: record.receipts, complete });
      return;
    }
    for (const id of record.ids) {
      const known = this.#known.get(id);
      if (known === undefined || known.complete) continue;
      this.#known.set(id, { ...known, receipts: {}, complete: true });
      this.#completed++;
    }
    for (const [id, { complete }] of this.#known) {
      if (this.#completed <= this.keep) break;
      if (!complete) continue;
      this.#known.delete(id);
      this.#completed--;
    }
  }

  async #load(): Promise<void> {
    this.#loaded ??= this.#read();
    await this.#loaded;
  }

  async #read(): Promise<void> {
    const { first, last, snapshot } = await this.storage.load();
    this.#snapshotAt = snapshot?.index ?? 0;
    if (snapshot !== undefined) {
      const stored = await this.storage.openSnapshot();
      const chunks: Uint8Array[] = [];
      for await (const chunk of stored?.chunks() ?? []) chunks.push(chunk);
      const reader = new ByteReader(Buffer.concat(chunks));
      while (reader.remaining > 0) this.#apply(decodeDecision(reader.bytes(MAX_RECORD_BYTES)));
    }
    this.#last = last;
    for (let next = Math.max(first, this.#snapshotAt + 1); next <= last;) {
      const entries = await this.storage.read(next, last + 1, READ_BYTES);
      for (const { data } of entries) this.#apply(decodeDecision(data));
      next += entries.length;
    }
  }

  /** Replaces the log by a snapshot, once it is long enough. */
  async #compact(): Promise<void> {
    if (this.#compacting || this.#last - this.#snapshotAt < SNAPSHOT_ENTRIES) return;
    this.#compacting = true;
    try {
      const index = this.#last;
      const records: DecisionRecord[] = [];
      const done: string[] = [];
      for (const [id, { outcome, receipts, complete }] of this.#known) {
        records.push({ kind: outcome, id, receipts });
        if (complete && outcome === 'commit') done.push(id);
      }
      const writer = new ByteWriter();
      for (const record of records) writer.bytes(encodeDecision(record));
      for (let from = 0; from < done.length; from += 1_000)
        writer.bytes(encodeDecision({ kind: 'complete', ids: done.slice(from, from + 1_000) }));
      const meta = { index, term: 1, membership: new Uint8Array() };
      const staged = await this.storage.stageSnapshot(meta, [writer.finish()]);
      await staged.install();
      await this.storage.compact(index);
      this.#snapshotAt = index;
    } finally {
      this.#compacting = false;
    }
  }
}
