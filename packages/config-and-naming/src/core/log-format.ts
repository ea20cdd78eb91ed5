// Commands and snapshots of the configuration machine. Commands are checked as strictly as what users pass in, because they
// come from other nodes.
import { optionNames } from '@quorate/runtime';
import { MalformedBytesError } from '@quorate/runtime/bytes';
import type { EntryWrite } from '../contract.js';
import { checkKeys, checkTtl, checkWrites } from './checked-writes.js';
import type { StoredEntry } from './revision-store.js';
import { decodeJson, encodeJson, listOf } from './versioned-json.js';

/** A command in the log. */
export type ConfigCommand =
  | { readonly type: 'publish'; readonly writes: readonly EntryWrite[] }
  | { readonly type: 'renew'; readonly keys: readonly string[]; readonly ttlMs: number };

/** The replicated state. */
export interface ConfigState {
  readonly revision: number;
  readonly entries: readonly StoredEntry[];
}

const END = ']}';
/** No key or value has these bytes, because a quote within a string is escaped, and none that ends a string is followed by a letter. */
const BETWEEN_ENTRIES = '},{"key":';
const PIECE_LENGTH = 131_072;

export function encode(value: ConfigCommand | ConfigState): Uint8Array {
  return encodeJson(value);
}

/** Throws for bytes that {@link encode} did not write. */
export function decodeCommand(bytes: Uint8Array): ConfigCommand {
  const command = decodeJson(bytes) as ConfigCommand;
  switch (command.type) {
    case 'publish':
      for (const write of listOf(command.writes))
        optionNames('write', write as EntryWrite, { key: true, value: true, ttlMs: true, ifRevision: true });
      checkWrites(command.writes);
      return command;
    case 'renew':
      listOf(command.keys);
      checkKeys(command.keys);
      checkTtl(command.ttlMs);
      return command;
    default:
      throw new MalformedBytesError(1, 'a command of an unknown type');
  }
}

/** The bytes of {@link encode} for a state, in pieces. */
export function* encodeState({ revision, entries }: ConfigState): Generator<Uint8Array, void, undefined> {
  yield encode({ revision, entries: [] }).subarray(0, -END.length);
  let text = '';
  for (const [at, entry] of entries.entries()) {
    text += `${at === 0 ? '' : ','}${JSON.stringify(entry)}`;
    if (text.length < PIECE_LENGTH) continue;
    yield Buffer.from(text);
    text = '';
  }
  yield Buffer.from(text + END);
}

/** Reads a snapshot, which the storage has checked, in parts that each have the revision and the next entries. */
export class StateReader {
  #head: Uint8Array | undefined;
  #rest = Buffer.alloc(0);

  /** Takes the next bytes, and returns the entries that they complete, if any. */
  push(chunk: Uint8Array): ConfigState | undefined {
    this.#rest = Buffer.concat([this.#rest, chunk]);
    const cut = this.#rest.lastIndexOf(BETWEEN_ENTRIES);
    if (cut < 0) return undefined;
    const part = this.#decode(this.#rest.subarray(0, cut + 1), Buffer.from(END));
    this.#head ??= encode({ revision: part.revision, entries: [] }).subarray(0, -END.length);
    this.#rest = this.#rest.subarray(cut + 2);
    return part;
  }

  /** Returns the last entries. */
  end(): ConfigState {
    return this.#decode(this.#rest);
  }

  #decode(...pieces: Uint8Array[]): ConfigState {
    return decodeJson(
      Buffer.concat(this.#head === undefined ? pieces : [this.#head, ...pieces]),
    ) as ConfigState;
  }
}
