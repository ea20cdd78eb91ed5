// Everything that Node and browsers provide differently. `#platform` in package.json resolves to `node.ts`, or to
// `browser.ts` where a bundler sets the condition `browser`.

/** The part of Node's `Buffer` that is used. */
export interface Bytes extends Uint8Array {
  readUInt8(at: number): number;
  readUInt16BE(at: number): number;
  readUInt32BE(at: number): number;
  readDoubleBE(at: number): number;
  writeUInt8(value: number, at: number): void;
  writeUInt16BE(value: number, at: number): void;
  writeUInt32BE(value: number, at: number): void;
  writeDoubleBE(value: number, at: number): void;
  toString(encoding?: 'hex' | 'latin1', start?: number, end?: number): string;
}

/** The part of a channel of `node:diagnostics_channel` that is used. */
export interface Channel {
  readonly hasSubscribers: boolean;
  publish(message: unknown): void;
}

export interface Platform {
  readonly clock: { now(): number };
  readonly randomBytes: (size: number) => Uint8Array;
  /** Lets the process end although this timer is set. */
  readonly unref: (timer: NodeJS.Timeout) => void;
  /** Keeps the process alive until the returned function is called, also if timers were faked after this module was loaded. */
  readonly keepAlive: () => () => void;
  /** Runs a function in a later turn of the event loop. */
  readonly nextTurn: (run: () => void) => void;
  /** Runs a function in an empty asynchronous context. */
  readonly detached: <T>(run: () => T) => T;
  /** Bytes with any content. */
  readonly allocate: (size: number) => Bytes;
  /** The same memory, without a copy. */
  readonly view: (bytes: Uint8Array) => Bytes;
  readonly utf8Length: (text: string) => number;
  readonly channel: (name: string) => Channel;
  readonly subscribe: (name: string, listen: (message: unknown) => void) => void;
  readonly unsubscribe: (name: string, listen: (message: unknown) => void) => void;
  readonly warn: (error: Error) => void;
  /** May throw for a hostile value. */
  readonly isError: (value: unknown) => boolean;
  /** Shows a value in one line. May throw for a hostile value. */
  readonly inspect: (value: unknown, maxStringLength: number) => string;
}
