import {
  functionOption,
  identifierOption,
  integerOption,
  InvalidOptionError,
  optionNames,
  type Runtime,
} from '@quorate/runtime';
import { isBesideSignal, yieldIfDue } from '@quorate/runtime/internal';
import { formatPlace, isOfHistory, parsePlace } from '../core/data-tokens.js';
import { rangeAfter, rangeOf } from '../core/key-range.js';
import type {
  Item,
  ReadOptions,
  ReadResult,
  ReplicatedData,
  ScanOptions,
  ScanPage,
  TransactionOptions,
  TransactionResult,
  TransactionStep,
  UpdateOptions,
  Updater,
  UpdateResult,
  WatchEvent,
  WatchOptions,
} from './contract.js';
import { ReplicationError } from '../errors.js';
import { CALL, type CallSettings, READ } from './call-settings.js';
import { boundOption, checkLevel, checkList, MAX_KEYS, stepsOption } from './input.js';
import type { DataSource } from './source.js';
import { Updates } from './updates.js';
import { watch } from './watch.js';

const SCAN = {
  ...READ,
  prefix: true,
  from: true,
  before: true,
  limit: true,
  page: true,
} as const;
const TRANSACT = { ...CALL, ack: true } as const;
const UPDATE = { ...TRANSACT, ttlMs: true, expiresAt: true } as const;
const DEFAULT_LIMIT = 100;

/** The calls that are alike in all modes: checks their arguments, writes and reads their tokens, and asks the mode. */
export class DataCalls<T> implements ReplicatedData<T> {
  readonly #runtime: Runtime;
  readonly #source: () => DataSource<T>;
  readonly #updates: Updates<T>;

  /** `source` throws while no node runs. */
  constructor(
    runtime: Runtime,
    source: () => DataSource<T>,
    protected readonly calls: CallSettings,
  ) {
    this.#runtime = runtime;
    this.#source = source;
    this.#updates = new Updates(runtime, source);
  }

  async scan(options: ScanOptions = {}): Promise<ScanPage<T>> {
    const { prefix, from, before, limit = DEFAULT_LIMIT, page, ...read } = this.#scanOptions(options);
    checkLevel(read.level);
    integerOption('limit', limit, { min: 1, max: MAX_KEYS });
    const range = rangeOf(
      boundOption('prefix', prefix),
      boundOption('from', from),
      boundOption('before', before),
    );
    const subject = JSON.stringify(range);
    const place = page === undefined ? undefined : parsePlace('page', subject, page);
    const rest = place === undefined ? range : rangeAfter(range, place.text);
    const { items, last, token, histories } = await this.#source().page(
      rest,
      limit,
      read,
      place !== undefined,
    );
    if (place !== undefined && !isOfHistory(place, histories)) {
      throw new ReplicationError(
        'TOKEN_LOST',
        '`page` is of another group, or of this one before it was restored; begin the scan again',
      );
    }
    // The caller's loop over the pages must not keep the node from sending heartbeats.
    if (last !== undefined) await yieldIfDue(this.#runtime);
    const history = histories[0] ?? '';
    return { items, token, next: last && formatPlace('page', subject, { history, seq: 0, text: last }) };
  }

  async *items(given: ScanOptions = {}): AsyncIterable<Item<T>> {
    const options = this.#scanOptions(given);
    let { page } = options;
    do {
      const { items, next } = await this.scan({ ...options, page });
      yield* items;
      page = next;
    } while (page !== undefined);
  }

  #scanOptions(given: ScanOptions): ScanOptions {
    const options = this.calls.of(given, SCAN);
    // A request or a blob may stand for its signal elsewhere, but its `from` is the sender, and no key.
    if (isBesideSignal(given, 'from'))
      throw new InvalidOptionError(
        'from',
        options.from,
        'a key, and not the sender of a request; pass only its { signal }',
      );
    return options;
  }

  watch(options: WatchOptions = {}): AsyncIterable<WatchEvent<T>> {
    optionNames('options', options, { prefix: true, after: true, signal: true });
    boundOption('prefix', options.prefix);
    return watch(this.#runtime, this.#source, options);
  }

  async update(key: string, change: Updater<T>, options: UpdateOptions = {}): Promise<UpdateResult<T>> {
    identifierOption('key', key);
    functionOption('change', change);
    return this.#updates.run(key, change, this.calls.of(options, UPDATE));
  }

  async transact(
    steps: readonly TransactionStep<T>[],
    options: TransactionOptions = {},
  ): Promise<TransactionResult> {
    const source = this.#source();
    if (source.transact === undefined) throw needsOneOrder('transact');
    const checked = this.calls.of(options, TRANSACT);
    return source.transact(stepsOption(steps, this.#runtime), checked);
  }

  async readMany(keys: readonly string[], options: ReadOptions = {}): Promise<readonly ReadResult<T>[]> {
    const source = this.#source();
    if (source.readMany === undefined) throw needsOneOrder('readMany');
    const checked = this.calls.of(options, READ);
    checkLevel(checked.level);
    checkList('keys', keys);
    return source.readMany(
      keys.map((key, at) => identifierOption(`keys[${String(at)}]`, key)),
      checked,
    );
  }
}

function needsOneOrder(call: string): ReplicationError {
  return new ReplicationError(
    'UNSUPPORTED',
    `\`${call}\` needs one order of all writes, which the modes quorum, multi-primary and causal do not have; use the mode primary or consensus`,
  );
}
