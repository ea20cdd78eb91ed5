import type { LogStorage, StagedSnapshot } from '@quorate/durable-log';
import type { Effects } from '../contract.js';

/** Receives the progress of a {@link Writer}. */
export interface WriterHost<M> {
  /** Everything up to these effects is durable. Called in the order of `seq`. */
  durable(effects: Effects<M>): void;
  /** Returns the received snapshot that the effects install. */
  staged(effects: Effects<M>): StagedSnapshot | undefined;
  /** The storage has installed the snapshot: restores the state machine from it. */
  installed(effects: Effects<M>): Promise<void>;
  /** The storage rejected a write: nothing more is written. */
  failed(error: unknown): void;
}

interface Job<M> {
  readonly effects: Effects<M>;
  done: boolean;
  after?: () => void;
  written?: PromiseWithResolvers<void>;
}

/**
 * Writes effects to the storage in order, without waiting for one write before it starts the next: concurrent writes
 * can share a sync. Installing a snapshot is the exception: it waits for earlier writes, and later writes wait for it.
 */
export class Writer<M> {
  readonly #storage: Pick<LogStorage, 'write'>;
  readonly #host: WriterHost<M>;
  /** Writes handed to the storage, oldest first, and reported as durable in that order. */
  readonly #underWay: Job<M>[] = [];
  /** Effects that wait until a snapshot is installed. */
  #waiting: Effects<M>[] = [];
  #installing = false;
  #failed = false;
  #idle: PromiseWithResolvers<void> | undefined;

  constructor(storage: Pick<LogStorage, 'write'>, host: WriterHost<M>) {
    this.#storage = storage;
    this.#host = host;
  }

  /** Whether a snapshot is being installed. */
  get installing(): boolean {
    return this.#installing;
  }

  add(effects: Effects<M>): void {
    if (this.#failed) return;
    if (this.#installing) this.#waiting.push(effects);
    else this.#begin(effects);
  }

  /** Calls `after` once all effects so far are durable, unless a snapshot is being installed or a later call replaces it. */
  afterWrites(after: () => void): void {
    if (this.#installing || this.#failed) return;
    const last = this.#underWay.at(-1);
    if (last === undefined) after();
    else last.after = after;
  }

  /** Resolves when the writes that have begun are durable. Never settles if one of them fails. */
  written(): Promise<void> {
    if (this.#failed) return new Promise(() => undefined);
    const last = this.#underWay.at(-1);
    return last === undefined ? Promise.resolve() : (last.written ??= Promise.withResolvers()).promise;
  }

  /** Resolves when no write is under way. */
  async idle(): Promise<void> {
    while (this.#underWay.length > 0 && !this.#failed) await (this.#idle = Promise.withResolvers()).promise;
  }

  #begin(effects: Effects<M>): void {
    const { persist } = effects;
    const job: Job<M> = { effects, done: effects.installSnapshot === undefined && persist === undefined };
    this.#underWay.push(job);
    if (effects.installSnapshot !== undefined) {
      this.#installing = true;
      void this.#install(job);
    } else if (persist === undefined) {
      this.#settle();
    } else {
      this.#storage.write(persist, { sync: effects.mustSync }).then(
        () => this.#finish(job),
        (error: unknown) => this.#fail(error),
      );
    }
  }

  async #install(job: Job<M>): Promise<void> {
    try {
      const { effects } = job;
      const staged = this.#host.staged(effects);
      if (staged === undefined) throw new Error('the core installs a snapshot that was not received');
      // The storage installs it after the earlier writes.
      await staged.install();
      await this.#host.installed(effects);
      if (effects.persist !== undefined)
        await this.#storage.write(effects.persist, { sync: effects.mustSync });
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#installing = false;
    this.#finish(job);
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const effects of waiting) this.add(effects);
  }

  #finish(job: Job<M>): void {
    job.done = true;
    this.#settle();
  }

  #settle(): void {
    for (let job = this.#underWay[0]; job?.done === true && !this.#failed; job = this.#underWay[0]) {
      this.#underWay.shift();
      job.after?.();
      job.written?.resolve();
      this.#host.durable(job.effects);
    }
    if (this.#underWay.length === 0) this.#idle?.resolve();
  }

  #fail(error: unknown): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#waiting = [];
    this.#underWay.length = 0;
    this.#idle?.resolve();
    this.#host.failed(error);
  }
}
