import type { AppliedCommand, ResultCodec, StateMachine } from '@quorate/replicated-log';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { decodeIntention, decodeState, encodeState } from '../core/log-format.js';
import {
  type Intention,
  type LogChanges,
  type LogItem,
  type LogMark,
  LogState,
  markKey,
} from '../core/log-state.js';

/** The outcome of an intention. */
export interface LogCommit {
  /** False if something that it had read was changed before: run the work again. */
  readonly committed: boolean;
  /** Its position in the log. */
  readonly index: number;
}

/** A query to a {@link LogMachine}. */
export type LogQuery =
  | { readonly type: 'get'; readonly key: string }
  | { readonly type: 'list'; readonly prefix: string }
  | ({ readonly type: 'current' } & Pick<Intention, 'reads' | 'scans'>);

/** The answer: the keys that were asked for, the position that was read, and whether everything read is still current. */
export interface LogAnswer {
  readonly at: number;
  readonly items: readonly (readonly [key: string, item: LogItem])[];
  readonly current: boolean;
}

/**
 * The state machine of log-based transactions: give one to each node as its `stateMachine`. It holds all keys in memory, which
 * is the global view that readers get.
 */
export class LogMachine implements StateMachine<LogCommit, LogQuery, LogAnswer> {
  readonly results: ResultCodec<LogCommit> = {
    encode: ({ committed, index }) =>
      new ByteWriter(9)
        .u8(committed ? 1 : 0)
        .varint(index)
        .finish(),
    decode: (bytes) => {
      const reader = new ByteReader(bytes);
      return { committed: reader.u8() === 1, index: reader.varint() };
    },
  };
  #state = new LogState();
  #news: PromiseWithResolvers<void> = Promise.withResolvers();

  /** Throws `MalformedBytesError` for bytes that are no intention. */
  check(command: Uint8Array): void {
    decodeIntention(command);
  }

  apply(commands: readonly AppliedCommand[]): readonly LogCommit[] {
    const results = commands.map(({ index, data }) => ({
      committed: this.#state.apply(index, decodeIntention(data)),
      index,
    }));
    this.#tell();
    return results;
  }

  query(query: LogQuery): LogAnswer {
    const { at, items } = this.#state;
    switch (query.type) {
      case 'get': {
        const item = items.get(query.key);
        return { at, items: item?.value === undefined ? [] : [[query.key, item]], current: true };
      }
      case 'list':
        return {
          at,
          items: this.#state.below(query.prefix).filter(([, { value }]) => value !== undefined),
          current: true,
        };
      case 'current':
        return { at, items: [], current: this.#state.isCurrent(query) };
    }
  }

  /** The changes of the keys below `prefix` after a position of the log, as far as this node knows. */
  changesSince(position: number, prefix: string): LogChanges {
    return this.#state.changesSince(position, prefix);
  }

  /** The index of the last entry, that of the last write, and the newest mark. @internal */
  head(): { readonly at: number; readonly written: number; readonly mark: LogMark | undefined } {
    const { at, written, mark } = this.#state;
    return { at, written, mark };
  }

  /** Whether the history of this log has passed a mark. @internal */
  hasPassed({ client, version }: LogMark): boolean {
    return this.#state.versionOf(markKey(client)) >= version;
  }

  /** Resolves with the next change. */
  changed(): Promise<void> {
    return this.#news.promise;
  }

  async *snapshot(): AsyncGenerator<Uint8Array, void, undefined> {
    yield await Promise.resolve(encodeState(this.#state));
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const received: Uint8Array[] = [];
    for await (const chunk of chunks) received.push(chunk);
    this.#state = decodeState(Buffer.concat(received));
    this.#tell();
  }

  #tell(): void {
    const { resolve } = this.#news;
    this.#news = Promise.withResolvers();
    resolve();
  }
}
