// The platform of browsers and their workers: only web standards.
import type { Bytes, Platform } from './contract.js';

/** The most bytes that `getRandomValues` fills at a time. */
const RANDOM_BYTES = 65_536;

class WebBytes extends Uint8Array implements Bytes {
  readonly #view = new DataView(this.buffer, this.byteOffset, this.byteLength);

  readUInt8(at: number): number {
    return this.#view.getUint8(at);
  }

  writeUInt8(value: number, at: number): void {
    this.#view.setUint8(at, unsigned(value, 8));
  }

  readUInt16BE(at: number): number {
    return this.#view.getUint16(at);
  }

  writeUInt16BE(value: number, at: number): void {
    this.#view.setUint16(at, unsigned(value, 16));
  }

  readUInt32BE(at: number): number {
    return this.#view.getUint32(at);
  }

  writeUInt32BE(value: number, at: number): void {
    this.#view.setUint32(at, unsigned(value, 32));
  }

  readDoubleBE(at: number): number {
    return this.#view.getFloat64(at);
  }

  writeDoubleBE(value: number, at: number): void {
    this.#view.setFloat64(at, value);
  }

  override toString(encoding?: 'hex' | 'latin1', start?: number, end?: number): string {
    return Array.from(this.subarray(start, end), (byte) =>
      encoding === 'hex' ? byte.toString(16).padStart(2, '0') : String.fromCharCode(byte),
    ).join('');
  }
}

function unsigned(value: number, bits: number): number {
  if (value < 0 || value >= 2 ** bits)
    throw new RangeError(`${value} is not an unsigned integer of ${bits} bits`);
  return value;
}

/** The subscribers of each channel. A list is replaced, never changed, because a publish may be reading it. */
const subscribers = new Map<string, readonly ((message: unknown) => void)[]>();
const subscribersOf = (name: string) => subscribers.get(name) ?? [];

export const platform: Platform = {
  clock: performance,
  randomBytes(size) {
    const bytes = new Uint8Array(size);
    for (let at = 0; at < size; at += RANDOM_BYTES)
      crypto.getRandomValues(bytes.subarray(at, at + RANDOM_BYTES));
    return bytes;
  },
  // Timers keep no page alive, and a page has no asynchronous context.
  unref: () => undefined,
  keepAlive: () => () => undefined,
  detached: (run) => run(),
  nextTurn: (run) => setTimeout(run),
  allocate: (size) => new WebBytes(size),
  view: (bytes) => new WebBytes(bytes.buffer as ArrayBuffer, bytes.byteOffset, bytes.byteLength),
  utf8Length: (text) => new TextEncoder().encode(text).length,
  channel: (name) => ({
    get hasSubscribers() {
      return subscribersOf(name).length > 0;
    },
    publish(message) {
      for (const listen of subscribersOf(name))
        try {
          listen(message);
        } catch (error) {
          queueMicrotask(() => {
            throw error;
          });
        }
    },
  }),
  subscribe: (name, listen) => subscribers.set(name, [...subscribersOf(name), listen]),
  unsubscribe: (name, listen) =>
    subscribers.set(
      name,
      subscribersOf(name).filter((one) => one !== listen),
    ),
  warn: (error) => console.warn(error),
  isError: (value) => value instanceof Error || Object.prototype.toString.call(value) === '[object Error]',
  inspect: (value, maxLength) =>
    (['object', 'string'].includes(typeof value) ? JSON.stringify(value) : String(value)).slice(0, maxLength),
};
