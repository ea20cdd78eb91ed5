/** Compares the tables of a running copy with the source by checksums, one at a time, and repairs or reports those that differ. */
import {
  booleanOption,
  describeError,
  type ErrorReporter,
  errorReporter,
  numberOption,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { type Loop, startLoop } from '@quorate/runtime/internal';
import type { StreamControl } from '@quorate/sql/internal';
import type {
  PgChangesHealth,
  PgChangesOptions,
  PgChangeStream,
  PgTableStatus,
} from '@quorate/sql/pg-changes';
import {
  type CompareOptions,
  ComparisonSchedule,
  isRepairedByDefault,
  NEW_COPY,
  type Outcome,
} from '../core/comparison-schedule.js';
import { OutboxError } from '../errors.js';
import type { LogTable } from '../tables/log-table.js';
import { hashOfTexts } from '../tables/table-hashes.js';
import { comparedTexts } from './compared-texts.js';
import type { CompareAnswer, CompareRequest } from './requests.js';

/** The state of one table of a copy. */
export interface SyncTableStatus extends PgTableStatus {
  /** The last time at which its copy was proven equal to the source, in milliseconds since the Unix epoch. */
  readonly verifiedAtMs?: number;
  /** The source's columns that this proof left out, if there are any. */
  readonly uncompared?: readonly string[];
  /** Present while the copy differs and is not repaired: the time of the first comparison that found this. */
  readonly differsSinceMs?: number;
}

/** The two ends of a running copy. */
interface Ends {
  readonly stream: PgChangeStream;
  readonly control: StreamControl;
  readonly ask: (request: CompareRequest) => Promise<CompareAnswer>;
  /** The position of the last batch that the target has stored. */
  readonly position: () => string | undefined;
  /** False if the copy may differ on purpose, or cannot be loaded again. */
  readonly isMirror: () => boolean;
  /** Whether rows pass the user's code in this process. */
  readonly isWrapped: boolean;
}

const MAX_POLL_MS = 10_000;
/** Each call of the source and of the target has a deadline of its own. */
const NO_DEADLINE_MS = 2 ** 31 - 1;
/** Attempts in a row without a verdict before `onError` is called. A migration in progress causes a few. */
const REPORTED_MISSES = 8;

/** The way to ask for repairs, in the words of an error. */
export const REPAIR_REQUEST = 'pass `compare: { repair: true }`, or `--on-difference repair` to the command';

/** The comparisons of one source, over all its runs. */
export class Comparisons {
  readonly #schedule: ComparisonSchedule;
  readonly #isEnabled: boolean;
  readonly #isRequested: boolean;
  /** The option `repair`. */
  readonly #repair: boolean | undefined;
  readonly #runtime: Runtime;
  readonly #report: ErrorReporter;
  readonly #pollMs: number;
  #tables: readonly LogTable[] = [];
  #published: ReadonlySet<string> = new Set();
  #ask: Ends['ask'] | undefined;

  constructor(
    given: false | CompareOptions | undefined,
    private readonly source: Omit<PgChangesOptions, 'tables'>,
  ) {
    const options = given ?? {};
    if (options !== false) optionNames('compare', options, { share: true, everyMs: true, repair: true });
    const { share = 0.01, everyMs = 60_000, repair } = options === false ? {} : options;
    numberOption('compare.share', share, { min: 0.0001, max: 1 });
    numberOption('compare.everyMs', everyMs, { min: 1 });
    this.#schedule = new ComparisonSchedule({ share, everyMs });
    this.#repair = repair === undefined ? undefined : booleanOption('compare.repair', repair);
    this.#isEnabled = options !== false;
    this.#isRequested = given !== undefined;
    this.#runtime = source.runtime ?? systemRuntime;
    this.#report = errorReporter(this.#runtime, source);
    this.#pollMs = Math.min(MAX_POLL_MS, everyMs, (source.timeoutMs ?? Infinity) / 3);
  }

  /** Marks a copy that begins now, before it has a position. Resolves with whether the copy is repaired. */
  async open(ask: Ends['ask'], isNew: boolean): Promise<boolean> {
    let { saved } = await ask({ step: 'load' });
    if (isNew && saved === undefined) await ask({ step: 'save', text: (saved = NEW_COPY) });
    return this.#repairs(saved);
  }

  #repairs(saved: string | undefined): boolean {
    return this.#repair ?? isRepairedByDefault(saved);
  }

  /** Notes the tables that are copied, and the `id`s of all that are published. Reports those that have left. */
  list(tables: readonly LogTable[], published: ReadonlySet<string>): void {
    [this.#tables, this.#published] = [tables, published];
    for (const id of this.#schedule.list(
      tables.map((table) => table.id),
      published,
      this.#runtime.now(),
    ))
      void this.#reportLeft(id);
  }

  /** Adds the outcomes to the health of the stream. */
  describe(health: PgChangesHealth): PgChangesHealth & { readonly leftTables?: readonly string[] } {
    const leftTables = this.#schedule.left();
    const tables = health.tables.map((status): SyncTableStatus => {
      const { verifiedAtMs, differsSinceMs, uncompared = [] } = this.#schedule.recordOf(status.table);
      return {
        ...status,
        ...(verifiedAtMs !== undefined && { verifiedAtMs }),
        ...(differsSinceMs !== undefined && { differsSinceMs }),
        ...(uncompared.length > 0 && { uncompared }),
      };
    });
    return { ...health, tables, ...(leftTables.length > 0 && { leftTables }) };
  }

  /** Compares tables until the loop is stopped. A process that stands by does nothing. */
  start(ends: Ends): Loop {
    const [schedule, runtime] = [this.#schedule, this.#runtime];
    let saved: string | undefined;
    let searchedAt = -Infinity;
    this.#ask = ends.ask;
    return startLoop({
      runtime,
      what: 'comparing the copy with its source',
      report: this.#report,
      firstDelayMs: this.#pollMs,
      turnTimeoutMs: NO_DEADLINE_MS,
      backoff: { minMs: this.#pollMs, maxMs: 6 * this.#pollMs },
      turn: async ({ signal }) => {
        if (ends.control.tables() === undefined) {
          saved = undefined;
          return this.#pollMs;
        }
        if (saved === undefined) {
          ({ saved } = await ends.ask({ step: 'load' }));
          schedule.load(saved, runtime.now());
          this.list(this.#tables, this.#published);
        }
        if (runtime.monotonic() - searchedAt >= this.#pollMs) {
          for (const left of schedule.left()) await this.#forgetIfMissing(left);
          searchedAt = runtime.monotonic();
        }
        const { definitions, asLoaded } = await this.#definitions(ends);
        schedule.meet(asLoaded);
        const text = schedule.save();
        if (text !== saved) await ends.ask({ step: 'save', text });
        saved = text;

        const { id, dueAtMs = Infinity } = schedule.next(definitions) ?? {};
        const table = this.#tables.find((one) => one.id === id);
        if (table === undefined) return this.#pollMs;
        const waitMs = dueAtMs - runtime.now();
        if (waitMs > 0) return Math.min(this.#pollMs, waitMs);
        await this.#check(table, definitions.get(table.id) ?? '', this.#repairs(saved), ends, signal);
        return 0;
      },
    });
  }

  async #reportLeft(id: string): Promise<void> {
    if (await this.#forgetIfMissing(id)) return;
    this.#report(
      new OutboxError(
        'TABLE_LEFT_PUBLICATION',
        `table ${id} is no longer in publication ${this.source.publication}: it was taken out, dropped, renamed or rebuilt. ` +
          'To continue copying it, publish it again; otherwise rename or drop its copy',
      ),
      `the copy of ${id} gets no more changes`,
    );
  }

  /** A table that was renamed or dropped on both sides leaves no stale copy behind. Never rejects. */
  async #forgetIfMissing(id: string): Promise<boolean> {
    const answer = await this.#ask?.({ step: 'find', id }).catch(() => undefined);
    if (answer?.isMissing !== true) return false;
    this.#schedule.forget(id);
    return true;
  }

  /** The tables that can be compared now, each with its definitions on both sides. `asLoaded` has the source's at its load. */
  async #definitions({
    control,
    ask,
    isMirror,
    isWrapped,
  }: Ends): Promise<Record<'definitions' | 'asLoaded', Map<string, string>>> {
    const found = { definitions: new Map<string, string>(), asLoaded: new Map<string, string>() };
    if (!this.#isEnabled || !isMirror()) return found;
    const { definitions = [], isWrapped: isServedWrapped = false } = await ask({ step: 'definitions' });
    if ((isWrapped || isServedWrapped) && !this.#isRequested) return found;
    const streamed = control.tables();
    for (const [id, own] of definitions) {
      const original = streamed?.get(id);
      if (original === undefined) continue;
      found.definitions.set(id, `${original.definition} ${own}`);
      found.asLoaded.set(id, `${original.loadedDefinition ?? original.definition} ${own}`);
    }
    return found;
  }

  async #check(
    table: LogTable,
    definition: string,
    mayRepair: boolean,
    ends: Ends,
    signal: AbortSignal,
  ): Promise<void> {
    let outcome = await this.#compare(table, ends, signal);
    if (outcome.verdict === 'different' && !outcome.isExact) {
      const again = await this.#compare(table, ends, signal);
      outcome = { ...again, costMs: outcome.costMs + again.costMs };
    }
    if (outcome.verdict === 'different' && !mayRepair) outcome = { ...outcome, verdict: 'reported' };
    const isKnown = this.#schedule.recordOf(table.id).differsSinceMs !== undefined;
    this.#schedule.note(table.id, definition, outcome, this.#runtime.now());
    const { repairs = 0, misses } = this.#schedule.recordOf(table.id);
    if (outcome.verdict === 'different') {
      const advice =
        repairs > 1
          ? ' again. Does something else write to it? If it differs on purpose, pass `compare: false`, or `--on-difference ignore` to the command'
          : '';
      ends.stream.reload(table.published, `its checksum differs from the source's${advice}`);
    } else if (outcome.verdict === 'reported' && !isKnown) {
      const why =
        `the checksum of ${table.id} differs from the source's. To have it loaded again, ${REPAIR_REQUEST}. ` +
        'If it differs on purpose, pass `compare: false` or `--on-difference ignore`';
      this.#report(new OutboxError('COPY_DIFFERS', why), `the copy of ${table.id} is left as it is`);
    } else if (misses === REPORTED_MISSES) {
      const { cause = 'the stream was behind, or the table was locked or altered' } = outcome;
      const why = `${REPORTED_MISSES} comparisons of ${table.id} in a row had no result: ${describeError(cause)}`;
      this.#report(
        new OutboxError('COPY_UNVERIFIED', why, { cause: outcome.cause }),
        `the copy of ${table.id} is not proven equal`,
      );
    }
  }

  /** One attempt. Never rejects. */
  async #compare(
    table: LogTable,
    { control, ask, position, isWrapped }: Ends,
    signal: AbortSignal,
  ): Promise<Outcome & { readonly isExact?: boolean; readonly cause?: unknown }> {
    const id = Buffer.from(this.#runtime.randomBytes(12)).toString('hex');
    const [source, types] = [table.describe(), control.tables()?.get(table.id)?.types ?? []];
    const facts = { atMs: this.#runtime.now(), costMs: 0, uncompared: [] as string[] };
    try {
      const original = await control.checksum({
        table: table.id,
        onWork: (ms) => (facts.costMs += ms),
        async inStep() {
          const { columns } = await ask({
            step: 'begin',
            id,
            table: source,
            types,
            position: position() ?? '',
          });
          if (columns === undefined) return undefined;
          const texts = source.columns.map((name, at) =>
            comparedTexts(name, types[at] ?? '', columns[at], !isWrapped),
          );
          facts.uncompared = source.columns.filter((_, at) => texts[at] === undefined);
          return hashOfTexts(
            'postgres',
            texts.flatMap((text) => text?.source ?? []),
          );
        },
      });
      let copy: CompareAnswer = { isRunning: original !== undefined };
      while (copy.isRunning === true && !signal.aborted) copy = await ask({ step: 'result', id });
      if (original === undefined || copy.sum === undefined) return { ...facts, verdict: 'none' };
      return {
        ...facts,
        verdict: original.sum === copy.sum ? 'equal' : 'different',
        isExact: original.isExact,
      };
    } catch (cause) {
      return { ...facts, verdict: 'none', cause };
    } finally {
      // Without this request, the scan ends by itself or with the next one.
      await ask({ step: 'cancel', id }).catch(() => undefined);
    }
  }
}
