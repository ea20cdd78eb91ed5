// Values as bytes: inputs of a core, and the core itself with its classes and cycles. A core never looks into a command, so
// only its length is kept: recordings are small, and hold no data of the application.
import { QuorateError } from '@quorate/runtime';
import { describeValue, isBytes, isMap, isSet } from '@quorate/runtime/internal';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { CLASS_NAMES, PROTOTYPES } from './classes.js';

/** The tags 0 to 3. */
const CONSTANTS: readonly unknown[] = [undefined, null, false, true];
const TAG = {
  integer: 4,
  float: 5,
  string: 6,
  bytes: 7,
  command: 8,
  floats: 9,
  array: 10,
  set: 11,
  map: 12,
  object: 13,
  seen: 14,
};
const MAX_DEPTH = 64;
const MAX_COMMAND_BYTES = 2 ** 28;

/** Writes values one after the other. Each distinct string is spelled out once. */
export class ValueWriter {
  readonly bytes = new ByteWriter();
  /** Whether a function was met and left out. A core holds one while it waits for its disk during an election. */
  metFunction = false;
  readonly #strings = new Map<string, number>();
  readonly #seen = new Map<object, number>();

  /** With `isCommand`, bytes in the value and its arrays are commands. Throws `RECORDING_UNSUPPORTED` for an unknown class. */
  write(value: unknown, isCommand = false): this {
    this.#value(value, isCommand);
    if (this.#seen.size > 0) this.#seen.clear();
    return this;
  }

  #value(value: unknown, isCommand: boolean): void {
    const { bytes } = this;
    if (typeof value === 'number') {
      if (Number.isSafeInteger(value) && value >= 0) bytes.u8(TAG.integer).varint(value);
      else bytes.u8(TAG.float).f64(value);
    } else if (typeof value === 'string') {
      bytes.u8(TAG.string);
      this.#string(value);
    } else if (isBytes(value)) {
      if (isCommand) bytes.u8(TAG.command).varint(value.length);
      else bytes.u8(TAG.bytes).bytes(value);
    } else if (ArrayBuffer.isView(value) && value.constructor.name === 'Float64Array')
      this.#list(TAG.floats, [...(value as Float64Array)]);
    else if (CONSTANTS.includes(value)) bytes.u8(CONSTANTS.indexOf(value));
    else if (typeof value === 'function') this.metFunction = true;
    else this.#container(value as object, isCommand);
  }

  #container(value: object, isCommand: boolean): void {
    const seen = this.#seen.get(value);
    if (seen !== undefined) {
      this.bytes.u8(TAG.seen).varint(seen);
      return;
    }
    this.#seen.set(value, this.#seen.size);
    if (Array.isArray(value)) this.#list(TAG.array, value, isCommand);
    else if (isSet(value)) this.#list(TAG.set, [...value]);
    else if (isMap(value)) this.#list(TAG.map, [...value].flat());
    else this.#object(value as Record<string, unknown>);
  }

  #object(fields: Readonly<Record<string, unknown>>): void {
    const name = CLASS_NAMES.get(Object.getPrototypeOf(fields) ?? Object.prototype);
    if (name === undefined)
      throw new QuorateError(
        'RECORDING_UNSUPPORTED',
        `the class ${describeValue(fields.constructor.name)} is unknown: record a core of raft, paxos or zab, and install only one version of it`,
      );
    const keys = Object.keys(fields);
    this.bytes.u8(TAG.object).varint(keys.length);
    this.#string(name);
    for (const key of keys) {
      this.#string(key);
      this.#value(fields[key], key === 'commands' || (key === 'data' && fields['kind'] === 'command'));
    }
  }

  #list(tag: number, items: readonly unknown[], isCommand = false): void {
    this.bytes.u8(tag).varint(items.length);
    for (const item of items) this.#value(item, isCommand);
  }

  #string(text: string): void {
    const known = this.#strings.get(text);
    this.bytes.varint(known ?? this.#strings.size);
    if (known !== undefined) return;
    this.#strings.set(text, this.#strings.size);
    this.bytes.string(text);
  }
}

/** All commands that are read share these bytes, so that a small file cannot claim much memory. */
let zeros = new Uint8Array();

/** Reads what a {@link ValueWriter} wrote; commands come back as zeros. Throws `MalformedBytesError`. */
export class ValueReader {
  readonly bytes: ByteReader;
  readonly #strings: string[] = [];
  #seen: object[] = [];

  constructor(bytes: Uint8Array) {
    this.bytes = new ByteReader(bytes);
  }

  read(): unknown {
    this.#seen = [];
    return this.#value(0);
  }

  #value(depth: number): unknown {
    const { bytes } = this;
    if (depth > MAX_DEPTH) bytes.fail('values that are nested too deeply');
    const tag = bytes.u8();
    switch (tag) {
      case TAG.integer:
        return bytes.varint();
      case TAG.float:
        return bytes.f64();
      case TAG.string:
        return this.#string();
      case TAG.bytes:
        return Uint8Array.from(bytes.bytes());
      case TAG.command:
        return this.#command();
      case TAG.floats:
        return Float64Array.from(this.#items(depth, []), (item) =>
          typeof item === 'number' ? item : bytes.fail('a float that is not a number'),
        );
      case TAG.array:
        return this.#items(depth, this.#remember([]));
      case TAG.set: {
        const set = this.#remember(new Set());
        for (const item of this.#items(depth, [])) set.add(item);
        return set;
      }
      case TAG.map: {
        const map = this.#remember(new Map());
        const items = this.#items(depth, []);
        for (let at = 0; at < items.length; at += 2) map.set(items[at], items[at + 1]);
        return map;
      }
      case TAG.object:
        return this.#object(depth);
      case TAG.seen:
        return this.#seen[bytes.varint()] ?? bytes.fail('a reference to nothing');
      default:
        return tag < CONSTANTS.length ? CONSTANTS[tag] : bytes.fail('an unknown tag');
    }
  }

  #object(depth: number): object {
    const count = this.bytes.varint();
    const prototype = PROTOTYPES.get(this.#string()) ?? this.bytes.fail('an unknown class');
    const object = this.#remember(Object.create(prototype) as object);
    for (let field = 0; field < count; field++) {
      const [key, value] = [this.#string(), this.#value(depth + 1)];
      // An assignment would run setters, such as that of `__proto__`.
      Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
    }
    return object;
  }

  #command(): Uint8Array {
    const length = this.bytes.varint();
    if (length > MAX_COMMAND_BYTES) this.bytes.fail('a command of more than 256 MiB');
    if (length > zeros.length) zeros = new Uint8Array(2 ** Math.ceil(Math.log2(length)));
    return zeros.subarray(0, length);
  }

  #items(depth: number, items: unknown[]): unknown[] {
    for (let left = this.bytes.varint(); left > 0; left--) items.push(this.#value(depth + 1));
    return items;
  }

  #remember<T extends object>(container: T): T {
    this.#seen.push(container);
    return container;
  }

  #string(): string {
    const index = this.bytes.varint();
    if (index === this.#strings.length) this.#strings.push(this.bytes.string());
    return this.#strings[index] ?? this.bytes.fail('an unknown string');
  }
}
