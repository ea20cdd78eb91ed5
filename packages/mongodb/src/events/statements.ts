/** The statements of one part, each under the part's deadline. */
import type { StoreLimits } from '@quorate/outbox/internal';
import { linkSignals } from '@quorate/runtime';
import type { Collection, Document } from 'mongodb';
import type { DriverOptions, Handle, StatementLimits } from '../handle.js';
import { type MessageDocument, OUTBOX, OUTBOX_SET } from './layout.js';

/** A database, and the limits of one part. */
export class Statements {
  readonly handle: Handle;
  readonly messages: Collection<MessageDocument>;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;

  constructor(handle: Handle, limits?: StoreLimits) {
    this.handle = handle;
    this.messages = handle.collection(OUTBOX);
    this.timeoutMs = limits?.timeoutMs ?? handle.timeoutMs;
    this.signal = limits?.signal;
  }

  /** See `Handle.runIn`. */
  async run<T>(
    what: string,
    work: (options: DriverOptions) => Promise<T>,
    { signal }: Pick<StatementLimits, 'signal'> = {},
  ): Promise<T> {
    using both = signal && linkSignals(this.signal, signal);
    const limits = { signal: both?.signal ?? this.signal, timeoutMs: this.timeoutMs };
    return await this.handle.runIn(OUTBOX_SET, what, work, limits);
  }

  /** Lets the next read see the messages that the user has just committed. */
  async catchUp(): Promise<void> {
    if (this.handle.hasWeakCommits) await this.handle.catchUp(OUTBOX, this);
  }

  /** Runs a pipeline on the messages, along the index `hint`. */
  aggregate<Row extends Document>(
    what: string,
    hint: string,
    pipeline: Document[],
    more = {},
  ): Promise<Row[]> {
    return this.run(what, (o) => this.messages.aggregate<Row>(pipeline, { ...o, ...more, hint }).toArray());
  }

  /**
   * Names the primary's term. It changes with every election, which may have rolled back the writes of handlers that did not wait
   * for a majority. A router tells no term.
   */
  async history(signal?: AbortSignal): Promise<string> {
    const hello = await this.run(
      'asking MongoDB for its term',
      (o) => this.handle.own.command({ hello: 1 }, { signal: o.signal }),
      { signal },
    );
    const election = hello['electionId'] as { toHexString(): string } | undefined;
    return String(Number.parseInt(election?.toHexString().slice(8) ?? '0', 16));
  }
}
