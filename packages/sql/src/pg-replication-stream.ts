import { type Deferred, deferred, type Runtime } from '@quorate/runtime';
import { MalformedMessageError, type ParserOf, type PgChange, PgoutputDecoder } from './core/pgoutput.js';

/** The connection below a client of `pg`, as it is given to a query. */
interface CopyConnection {
  query(text: string): void;
  sendCopyFromChunk(chunk: Buffer): void;
  endCopyFrom(): void;
  readonly stream: { pause(): unknown; resume(): unknown };
}

/** How far the consumer is, over all connections. Positions are bytes in the server's log. */
export interface Progress {
  /** The end of the last transaction that was handed over as a whole. */
  delivered: bigint;
  /** Everything up to here is done and need not come again. */
  acknowledged: bigint;
}

/** A committed transaction, or a part of a large one. */
export interface TransactionPart {
  readonly committedAtMs: number;
  readonly changes: readonly PgChange[];
  readonly first: boolean;
  /** The end of the transaction; undefined while more parts follow. */
  readonly position: bigint | undefined;
}

/** The server ends a connection that says nothing for `wal_sender_timeout`, by default a minute. */
const STATUS_MS = 10_000;
/** A consumer that is behind loses no more progress than this with its connection. */
const ACKNOWLEDGE_MS = 50;
/** Changes that wait here for the consumer, in parts; then the server has to wait too. */
const MAX_WAITING_PARTS = 1_000;
const MAX_WAITING_CHANGES = 20_000;

const POSTGRES_EPOCH_MS = 946_684_800_000;

/**
 * The stream that the server sends after START_REPLICATION. It is a query of `pg`, which calls its methods `submit` and `handle…`.
 *
 * It tells the server how far the consumer is after acknowledgements, when the server asks, and every ten seconds.
 */
export class ReplicationStream {
  readonly #decoder: PgoutputDecoder;
  readonly #waiting: TransactionPart[] = [];
  #waitingChanges = 0;
  #paused = false;
  #consumer: Deferred<void> | undefined;
  #ended: { readonly error: Error | undefined } | undefined;
  readonly #finished = deferred();
  #connection: CopyConnection | undefined;
  #acknowledgeTimer: { cancel(): void } | undefined;
  #statusTimer: { cancel(): void } | undefined;

  /** The transaction that is being received. */
  #committedAtMs = 0;
  #changes: PgChange[] = [];
  #isFirst = true;
  #isOpen = false;

  constructor(
    private readonly command: string,
    private readonly progress: Progress,
    private readonly maxChanges: number,
    private readonly runtime: Runtime,
    parserOf: ParserOf | undefined,
  ) {
    this.#decoder = new PgoutputDecoder(parserOf);
  }

  /** The next part, in order; undefined once the server has ended the stream. Rejects when the connection is lost. */
  async next(): Promise<TransactionPart | undefined> {
    while (this.#waiting.length === 0) {
      if (this.#ended !== undefined) {
        if (this.#ended.error !== undefined) throw this.#ended.error;
        return undefined;
      }
      this.sendStatus();
      this.#consumer = deferred();
      await this.#consumer.promise;
    }
    const part = this.#waiting.shift();
    this.#waitingChanges -= part?.changes.length ?? 0;
    if (
      this.#paused &&
      this.#waiting.length < MAX_WAITING_PARTS / 2 &&
      this.#waitingChanges < MAX_WAITING_CHANGES / 2
    ) {
      this.#paused = false;
      this.#connection?.stream.resume();
    }
    return part;
  }

  /** Tells the server at once if there is nothing to read, and otherwise soon. */
  acknowledged(): void {
    if (this.#consumer !== undefined) this.sendStatus();
    else
      this.#acknowledgeTimer ??= this.runtime.setTimer(ACKNOWLEDGE_MS, () => {
        this.sendStatus();
      });
  }

  sendStatus(): void {
    this.#acknowledgeTimer?.cancel();
    this.#acknowledgeTimer = undefined;
    if (this.#ended !== undefined || this.#connection === undefined) return;
    const status = Buffer.alloc(34);
    status.write('r', 0, 'latin1');
    for (const at of [1, 9, 17]) status.writeBigInt64BE(this.progress.acknowledged, at);
    status.writeBigInt64BE(BigInt(Math.round((this.runtime.now() - POSTGRES_EPOCH_MS) * 1000)), 25);
    this.#connection.sendCopyFromChunk(status);
  }

  /** Tells the server how far the consumer is and ends the stream. Resolves once the server has heard it, or is gone. */
  async close(): Promise<void> {
    this.#statusTimer?.cancel();
    if (this.#ended === undefined && this.#connection !== undefined) {
      this.sendStatus();
      this.#connection.endCopyFrom();
      this.#connection.stream.resume();
      const limit = this.runtime.setTimer(1_000, this.#finished.resolve);
      this.#ended = { error: undefined };
      await this.#finished.promise;
      limit.cancel();
    }
  }

  submit(connection: CopyConnection): void {
    this.#connection = connection;
    connection.query(this.command);
    this.#keepStatus();
  }

  handleCopyData({ chunk }: { readonly chunk: Buffer }): void {
    if (this.#ended !== undefined) return;
    try {
      if (chunk[0] === 0x77 /* w: data */) this.#receive(chunk);
      else if (chunk[0] === 0x6b /* k: keepalive */ && chunk.length >= 18) {
        // Nothing of this publication is under way, so the log up to here is of no use to the consumer.
        const { delivered, acknowledged } = this.progress;
        const walEnd = chunk.readBigInt64BE(1);
        if (!this.#isOpen && this.#waiting.length === 0 && acknowledged >= delivered && walEnd > acknowledged)
          this.progress.acknowledged = walEnd;
        if (chunk[17] !== 0) this.sendStatus();
      } else throw new MalformedMessageError('it is neither data nor a keepalive');
    } catch (error) {
      this.handleError(error as Error);
    }
  }

  handleError(error: Error): void {
    this.#end(error);
  }

  handleReadyForQuery(): void {
    this.#end(undefined);
  }

  handleCommandComplete(): void {}

  #keepStatus(): void {
    this.#statusTimer = this.runtime.setTimer(STATUS_MS, () => {
      this.sendStatus();
      this.#keepStatus();
    });
  }

  #end(error: Error | undefined): void {
    this.#ended ??= { error };
    this.#statusTimer?.cancel();
    this.#finished.resolve();
    this.#wake();
  }

  #wake(): void {
    this.#consumer?.resolve();
    this.#consumer = undefined;
  }

  #receive(chunk: Buffer): void {
    // Three numbers of 64 bits come before the message.
    const message = this.#decoder.decode(chunk, 25);
    if (message === undefined) return;
    if (message.kind === 'begin') {
      this.#committedAtMs = message.committedAtMs;
      this.#isFirst = true;
      this.#isOpen = true;
    } else if (message.kind === 'commit') {
      this.#isOpen = false;
      this.#hand(message.position);
    } else {
      this.#changes.push(message);
      if (this.#changes.length >= this.maxChanges) this.#hand(undefined);
    }
  }

  #hand(position: bigint | undefined): void {
    const part = {
      committedAtMs: this.#committedAtMs,
      changes: this.#changes,
      first: this.#isFirst,
      position,
    };
    this.#changes = [];
    this.#isFirst = false;
    // After a crash the server sends again what was confirmed a moment before.
    if (position !== undefined && position <= this.progress.delivered) return;
    // A transaction that changed nothing of this publication.
    if (part.changes.length === 0 && part.first) return;
    this.#waiting.push(part);
    this.#waitingChanges += part.changes.length;
    if (
      !this.#paused &&
      (this.#waiting.length >= MAX_WAITING_PARTS || this.#waitingChanges >= MAX_WAITING_CHANGES)
    ) {
      this.#paused = true;
      this.#connection?.stream.pause();
    }
    this.#wake();
  }
}
