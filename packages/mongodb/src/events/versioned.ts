/** Documents that are changed by compare-and-swap. That needs no transaction, so a process that vanishes holds no lock. */
import { backoff, randomId, sleep } from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import { isDuplicateKey } from '../errors.js';
import { NOW } from './layout.js';
import type { Statements } from './statements.js';

/** A document with a state as text. */
export interface Versioned {
  _id: string;
  state: string;
  /** Random, so that a restored database cannot give a version out again. */
  version: string;
}

/** A state, and the server's time when it was read. */
export interface Reading {
  /** Undefined if there is no such document. */
  readonly state: string | undefined;
  readonly now: number;
}

/** The outcome of a change. Without `set`, nothing is written. */
export interface Change<Result> {
  readonly result: Result;
  readonly set?: { readonly state: string; readonly [field: string]: unknown };
}

const BACKOFF = { minMs: 2, maxMs: 100 };

/** One such document. */
export class VersionedDocument {
  readonly #statements: Statements;
  readonly #collection: string;
  readonly #id: string;

  constructor(statements: Statements, collection: string, id: string) {
    this.#statements = statements;
    this.#collection = collection;
    this.#id = id;
  }

  /** The newest state. It may not have reached a majority yet, but a change that builds on it waits for that. */
  async read(signal?: AbortSignal): Promise<Reading & { readonly version?: string }> {
    const { handle, timeoutMs } = this.#statements;
    const options = {
      projection: { state: 1, version: 1, now: NOW },
      readConcern: { level: 'local' },
    } as const;
    const documents = handle.collection<Versioned & { now: number }>(this.#collection);
    const found = await this.#statements.run(
      `reading ${this.#collection}`,
      (o) => documents.findOne({ _id: this.#id }, { ...o, ...options }),
      { signal },
    );
    return found ?? { state: undefined, now: await handle.serverTime({ timeoutMs, signal }) };
  }

  /** Writes what `change` makes of the present state. If another process was quicker, `change` is called again. */
  change<Result>(
    change: (reading: Reading) => Change<Result> | Promise<Change<Result>>,
    given?: AbortSignal,
  ): Promise<Result> {
    const { handle, timeoutMs } = this.#statements;
    const limit = {
      timeoutMs,
      what: `changing ${this.#collection}`,
      signal: given ?? this.#statements.signal,
    };
    return withDeadline(handle.runtime, limit, async (signal) => {
      const delays = backoff(handle.runtime, BACKOFF);
      for (;;) {
        const reading = await this.read(signal);
        const { result, set } = await change(reading);
        if (set === undefined || (await this.#swap(reading.version, set, signal))) return result;
        await sleep(handle.runtime, delays.nextMs(), { signal, keepAlive: true });
      }
    });
  }

  async #swap(expected: string | undefined, set: { state: string }, signal: AbortSignal): Promise<boolean> {
    const { handle } = this.#statements;
    const documents = handle.collection<Versioned>(this.#collection);
    const $set = { ...set, version: randomId(handle.runtime) };
    const filter = { _id: this.#id, version: expected ?? { $exists: false } };
    try {
      const { matchedCount, upsertedCount } = await this.#statements.run(
        `writing ${this.#collection}`,
        (o) => documents.updateOne(filter, { $set }, { ...o, upsert: expected === undefined }),
        { signal },
      );
      return matchedCount + upsertedCount > 0;
    } catch (error) {
      if (isDuplicateKey(error)) return false;
      throw error;
    }
  }
}
