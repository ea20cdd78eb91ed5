// Builds the bytes of a binary log, for the cases that a server does not write on demand.
import { crc32 } from 'node:zlib';
import type { LogEntry } from '../src/binlog/entries.js';
import { LogReader } from '../src/binlog/reader.js';

/** An event. Without `endOffset`, its header has its true end. */
export interface LogEvent {
  readonly type: number;
  readonly body: Buffer;
  readonly flags?: number;
  readonly endOffset?: number;
}

export const CREATED_AT = 1_700_000_000;

/** A number with its lowest byte first. */
export function uint(value: number, length: number): Buffer {
  return Buffer.from(Array.from({ length }, (_, n) => Math.floor(value / 256 ** n) % 256));
}

export const bytesOf = (...parts: (string | number[] | Buffer)[]): Buffer =>
  Buffer.concat(parts.map((part) => Buffer.from(part as string)));

export const sizeOf = (...events: LogEvent[]): number =>
  events.reduce((sum, { body }) => sum + 23 + body.length, 0);

export const rotate = (file: string): LogEvent => ({ type: 4, body: bytesOf(uint(4, 8), file) });
export const description: LogEvent = {
  type: 15,
  body: bytesOf([4, 0], Buffer.alloc(54), [19], Buffer.alloc(41), [1]),
};
/** The events with which a server begins to send a file. */
export const opening = (file: string): LogEvent[] => [
  { ...rotate(file), flags: 0x20, endOffset: 0 },
  description,
];
export const gtid: LogEvent = { type: 34, body: Buffer.alloc(42) };
export const mariadbGtid = (flags = 0): LogEvent => ({
  type: 162,
  body: bytesOf(Buffer.alloc(12), [flags], Buffer.alloc(6)),
});
export const query = (text: string): LogEvent => ({
  type: 2,
  body: bytesOf(Buffer.alloc(8), [1, 0, 0, 0, 0], 'd\0', text),
});
export const xid: LogEvent = { type: 16, body: Buffer.alloc(8) };
export const tableMap = (name: string, types: number[], metadata: number[] = []): LogEvent => ({
  type: 19,
  body: bytesOf(
    uint(7, 6),
    [0, 0, 1],
    'd\0',
    [name.length],
    `${name}\0`,
    [types.length],
    types,
    [metadata.length],
    metadata,
    [0],
  ),
});
/** An insert into a table of up to eight columns. */
export const insert = (columns: number, rows: number[] | Buffer): LogEvent => ({
  type: 23,
  body: bytesOf(uint(7, 6), [0, 0, columns, 0xff], rows),
});

/** A message in as many packets as it needs. */
export function packets(message: Buffer): Buffer {
  const parts = [];
  for (let at = 0; at <= message.length; at += 0xffffff) {
    const payload = message.subarray(at, at + 0xffffff);
    parts.push(uint(payload.length, 4), payload);
  }
  return Buffer.concat(parts);
}

/** The answer of a server that is asked for the log from `start`. */
export function stream(events: readonly LogEvent[], start = 4): Buffer {
  let [offset, files] = [start, 0];
  return Buffer.concat(
    events.map((event) => {
      const { type, body, flags = 0 } = event;
      if (type === 15) offset = files++ === 0 && start > 4 ? start : 4 + sizeOf(event);
      else if (flags !== 0x20 && type !== 27 && type !== 41 && type !== 164) offset += sizeOf(event);
      const header = bytesOf(
        uint(CREATED_AT + Math.max(0, files - 1), 4),
        [type],
        uint(1, 4),
        uint(sizeOf(event), 4),
      );
      const whole = bytesOf(header, uint(event.endOffset ?? offset, 4), uint(flags, 2), body);
      return packets(bytesOf([0], whole, uint(crc32(whole), 4)));
    }),
  );
}

/** Takes all entries that a reader has. */
export function* entriesOf(reader: LogReader): Generator<LogEntry> {
  for (let entry = reader.next(); entry !== undefined; entry = reader.next()) yield entry;
}

/** A reader of `log.1` that has been given some bytes. */
export function readerOf(bytes: Buffer, offset = 4): LogReader {
  const reader = new LogReader({ file: 'log.1', offset });
  reader.push(bytes);
  return reader;
}
