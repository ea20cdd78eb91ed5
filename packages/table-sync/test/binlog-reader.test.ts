import { crc32 as zlibCrc32, deflateSync } from 'node:zlib';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { crc32 } from '../src/binlog/crc32.js';
import { dumpRequest } from '../src/binlog/dump.js';
import type { RowLayout } from '../src/binlog/entries.js';
import type { LogReader } from '../src/binlog/reader.js';
import { isReadableType } from '../src/binlog/values.js';
import {
  bytesOf,
  CREATED_AT,
  description,
  entriesOf,
  gtid,
  insert,
  type LogEvent,
  mariadbGtid,
  opening,
  packets,
  query,
  readerOf,
  rotate,
  sizeOf,
  stream,
  tableMap,
  uint,
  xid,
} from './binlog-events.js';

const HEAD = 4 + sizeOf(description);
const layoutOf = (...types: string[]): RowLayout => ({
  columns: types.map((type, index) => ({ index, type })),
  columnCount: types.length,
  hiddenColumns: 0,
});
const ONE_ROW = [tableMap('t', [3]), insert(1, [0, 5, 0, 0, 0])];
const TRANSACTION = [gtid, query('BEGIN'), ...ONE_ROW, xid];

const read = (events: LogEvent[], start = 4) =>
  readerOf(stream([...opening('log.1'), ...events], start), start);
const kinds = (reader: LogReader) => Array.from(entriesOf(reader), ({ kind }) => kind).join(' ');
const offsets = (reader: LogReader) =>
  Array.from(entriesOf(reader), ({ kind }) => [kind, reader.position.offset]);
const rowsOf = (reader: LogReader, layout: RowLayout) =>
  [...entriesOf(reader)].flatMap((entry) => (entry.kind === 'rows' ? [entry.read(layout)] : []));
const inTransaction = (...events: LogEvent[]) => read([mariadbGtid(), ...events, xid]);

describe('the position', () => {
  it('passes a statement only with its last entry', () => {
    const events = [gtid, query('truncate t')];
    expect(offsets(read(events))).toEqual([
      ['file', HEAD],
      ['begin', HEAD],
      ['migration', HEAD],
      ['end', HEAD + sizeOf(...events)],
    ]);
  });

  it('stays before a GTID until the transaction has a begin', () => {
    expect(offsets(read([gtid], 900))).toEqual([['file', 900]]);
  });

  it('counts the events whose headers have no offset', () => {
    const events = [mariadbGtid(), ...ONE_ROW.map((event) => ({ ...event, endOffset: 0 }))];
    expect(offsets(read(events)).at(-1)).toEqual(['rows', HEAD + sizeOf(...events)]);
  });

  it('goes on past 4 GiB', () => {
    const start = 2 ** 32 - 100;
    expect(offsets(read(TRANSACTION, start)).at(-1)).toEqual(['end', start + sizeOf(...TRANSACTION)]);
  });

  it('is sought from the start of the file if it is above 4 GiB', () => {
    const start = 2 ** 32 + 100;
    expect(dumpRequest({ file: 'log.1', offset: start }, 9).readUInt32LE(5)).toBe(4);
    const before = [2 ** 31 - 1, 2 ** 32 - 100, 100].map((endOffset) => ({ ...xid, endOffset }));
    const after = { ...query('truncate t'), endOffset: 100 + sizeOf(query('truncate t')) };
    const bytes = stream([...opening('log.1'), ...before, after]);
    expect(offsets(readerOf(bytes, start))).toEqual([
      ['file', start],
      ['begin', start],
      ['migration', start],
      ['end', 2 ** 32 + after.endOffset],
    ]);
    expect(() => kinds(readerOf(bytes, start + 1))).toThrow('LOG_DAMAGED');
  });

  it('is not moved by the Start_encryption event of the head of the file', () => {
    const event = { type: 164, body: Buffer.alloc(17), flags: 0x80, endOffset: HEAD + 40 };
    expect(offsets(read([event], 900))).toEqual([['file', 900]]);
    expect(offsets(read([event])).at(-1)).toEqual(['idle', HEAD + 40]);
  });

  it.each([
    ['version 1', { type: 27, body: bytesOf('log.1'), endOffset: 1_000 }, 1_000],
    [
      'version 2',
      { type: 41, body: bytesOf([1, 5], 'log.1', [2, 3, 252], uint(1_000, 2), [0]), endOffset: 0 },
      1_000,
    ],
    ['MariaDB with 64 bits', { type: 27, body: bytesOf(uint(1_000, 8), 'log.1'), endOffset: 0 }, 1_000],
    ['an earlier offset', { type: 27, body: bytesOf('log.1'), endOffset: 800 }, 900],
    ['another file', { type: 27, body: bytesOf('log.2'), endOffset: 1_000 }, 900],
  ])('follows a heartbeat only forwards: %s', (_, heartbeat, offset) => {
    expect(offsets(read([heartbeat], 900)).at(-1)).toEqual(['idle', offset]);
  });
});

describe('a file', () => {
  it.each([
    ['a rotate', [rotate('log.2')], false],
    ['a stop', [{ type: 3, body: Buffer.alloc(0) }], false],
    ['nothing', [], true],
    ['half of a transaction', TRANSACTION.slice(0, -1), true],
  ])('tells whether it follows a crash, after %s', (_, last, followsCrash) => {
    const reader = read([...last, ...opening('log.2'), ...TRANSACTION]);
    const entries = [...entriesOf(reader)];
    expect(entries.slice(-4)).toMatchObject([
      { kind: 'file', followsCrash },
      { kind: 'begin' },
      { kind: 'rows' },
      { kind: 'end' },
    ]);
    expect(reader.position).toEqual({
      file: 'log.2',
      offset: HEAD + sizeOf(...TRANSACTION),
      createdAt: CREATED_AT + 1,
    });
  });

  it('keeps the position before its last event, which a later reader must see again', () => {
    const reader = read([rotate('log.2')], 900);
    expect([kinds(reader), reader.position]).toEqual([
      'file',
      { file: 'log.1', offset: 900, createdAt: CREATED_AT },
    ]);
  });
});

const unknown: LogEvent = { type: 99, body: Buffer.alloc(3) };
it.each([
  ['a tagged GTID', [{ ...gtid, type: 42 }, ...TRANSACTION.slice(1)], 'begin rows end'],
  ['an incident', [{ type: 26, body: Buffer.alloc(3) }], 'begin unreadable end'],
  ['an incident with a GTID', [gtid, { type: 26, body: Buffer.alloc(3) }], 'begin unreadable end'],
  [
    'LOAD DATA',
    [mariadbGtid(), { ...unknown, type: 17 }, { ...unknown, type: 18 }, xid],
    'begin unreadable end',
  ],
  ['an unknown event', [unknown], 'begin unreadable end'],
  ['an unknown event among rows', [mariadbGtid(), unknown, ...ONE_ROW, xid], 'begin unreadable rows end'],
  ['an ignorable event', [{ ...unknown, flags: 0x80 }], 'idle'],
  [
    'a transaction without an end',
    [...TRANSACTION.slice(0, -1), ...TRANSACTION],
    'begin rows unreadable end begin rows end',
  ],
  ['a GTID without a transaction', [gtid, ...TRANSACTION], 'begin unreadable end begin rows end'],
])('makes whole transactions of %s', (_, events, expected) => {
  expect(kinds(read(events))).toBe(`file ${expected}`);
});

describe('rows', () => {
  it('are read by the newest description of their table id', () => {
    const reader = inTransaction(...ONE_ROW, tableMap('t', [1]), insert(1, [0, 6]), ...ONE_ROW);
    expect(rowsOf(reader, layoutOf('int'))).toEqual([[{ after: ['5'] }], undefined, [{ after: ['5'] }]]);
  });

  it.each([
    ['an old temporal column', [3, 12], [], { ...layoutOf('int'), columnCount: 2 }],
    ['an unknown type', [3, 200], [], { ...layoutOf('int'), columnCount: 2 }],
    ['a column too few', [3], [], { ...layoutOf('int'), columnCount: 2 }],
    ['a column too many', [3, 8, 8], [], { ...layoutOf('int'), hiddenColumns: 1 }],
    ['another scale', [246], [9, 2], layoutOf('decimal(9,3)')],
    ['another fraction', [18], [3], layoutOf('datetime(4)')],
    ['another length', [254], [254, 8], layoutOf('binary(9)')],
    ['a set for an enum', [254], [248, 1], layoutOf("enum('a')")],
  ])('do not fit with %s', (_, types, metadata, layout) => {
    expect(
      rowsOf(inTransaction(tableMap('t', types, metadata), insert(types.length, [0xff])), layout),
    ).toEqual([undefined]);
  });

  it.each([0xffffff - 1, 0xffffff, 0xffffff + 1])('are joined from a message of %d bytes', (length) => {
    const blob = length - 1 - sizeOf(insert(2, Buffer.alloc(9)));
    const rows = insert(2, bytesOf([0], uint(5, 4), uint(blob, 4), Buffer.alloc(blob)));
    const bytes = stream([
      ...opening('log.1'),
      mariadbGtid(),
      tableMap('t', [3, 252], [4]),
      rows,
      ...ONE_ROW,
    ]);
    const reader = readerOf(Buffer.alloc(0));
    const changes = [];
    for (let at = 0; at < bytes.length; at += 65_536) {
      reader.push(bytes.subarray(at, at + 65_536));
      changes.push(...rowsOf(reader, { ...layoutOf('int'), hiddenColumns: 1 }));
    }
    expect(changes).toEqual([[{ after: ['5'] }], [{ after: ['5'] }]]);
  });
});

it.each([
  'float',
  'double',
  'json',
  'inet6',
  'point',
  'vector(3)',
  'year(2)',
  "enum('a?')",
  "enum('a','a')",
  "enum(x'ff')",
  "set('a','')",
  'text /*M!100301 COMPRESSED*/',
  'time /* mariadb-5.3 */',
])('cannot read the type %s', (type) => {
  expect(isReadableType(type)).toBe(false);
});

it("reports the server's refusal and its end, and stays failed", () => {
  const reader = readerOf(packets(bytesOf([0xff], uint(1236, 2), '#HY000Could not find first log file')));
  for (let attempt = 0; attempt < 2; attempt++)
    expect(() => reader.next()).toThrow(
      expect.objectContaining({
        code: 'LOG_REFUSED',
        errno: 1236,
        message: expect.stringContaining(': Could not find first') as string,
      }),
    );
  expect(() => readerOf(packets(bytesOf([0xfe, 0, 0, 0, 0]))).next()).toThrow('LOG_ENDED');
});

const compressed = (length: number, rows: Buffer): LogEvent => ({
  ...insert(1, bytesOf([0x84], uint(length, 4).reverse(), deflateSync(rows))),
  type: 166,
});
it.each([
  ['rows that end early', inTransaction(tableMap('t', [3]), insert(1, [0, 5, 0, 0]))],
  ['rows with a byte to spare', inTransaction(tableMap('t', [3]), insert(1, [0, 5, 0, 0, 0, 0]))],
  ['rows without a table', inTransaction(insert(1, [1]))],
  ['rows without a transaction', read(ONE_ROW)],
  [
    'rows that inflate to more than they say',
    inTransaction(tableMap('t', [3]), compressed(5, Buffer.alloc(500))),
  ],
  ['rows that say 4 GiB', inTransaction(tableMap('t', [3]), compressed(2 ** 32 - 1, Buffer.alloc(5)))],
  ['an offset that goes back', read([{ ...gtid, endOffset: 800 }], 900)],
])('refuses %s', (_, reader) => {
  expect(() => rowsOf(reader, layoutOf('int'))).toThrow('LOG_DAMAGED');
});

describe('any bytes', () => {
  const layout = layoutOf(
    'bigint',
    'decimal(12,3)',
    'varchar(9)',
    'time(3)',
    'datetime(1)',
    'timestamp',
    "enum('a')",
    "set('a')",
  );
  const map = tableMap('t', [8, 246, 15, 19, 18, 17, 254, 254], [12, 3, 36, 0, 3, 1, 0, 247, 1, 248, 1]);
  const row = bytesOf(
    [0],
    uint(1, 8),
    [0x80, 0, 0, 1, 0, 1],
    [1],
    'a',
    [0x80, 0, 1, 0, 10],
    [0x99, 0xb8, 0x42, 0, 0, 10],
    [1, 0, 0, 0],
    [1, 1],
  );
  const settings = bytesOf([0], uint(0, 4), [1], uint(0, 8), [6, 3], 'std', [4], uint(45, 6));
  const events = [
    ...opening('log.1'),
    ...[
      gtid,
      query("XA START X'61',X'',1"),
      map,
      insert(8, row),
      { type: 38, body: bytesOf([0], uint(1, 4), uint(1, 4), uint(0, 4), 'a') },
    ],
    ...[
      mariadbGtid(),
      map,
      { type: 39, body: bytesOf(uint(7, 6), [0, 0, 2, 0, 8, 0xff, 0xff], row, [1], row) },
    ],
    { ...insert(8, bytesOf([0x81, row.length], deflateSync(row))), type: 166 },
    xid,
    ...[
      gtid,
      {
        type: 2,
        body: bytesOf(
          Buffer.alloc(8),
          [1, 0, 0],
          uint(settings.length, 2),
          settings,
          'd\0rename table `é` to b',
        ),
      },
    ],
    { type: 161, body: bytesOf(uint(5, 4), 'log.1') },
    { type: 41, body: bytesOf([1, 5], 'log.1', [2, 1, 4, 0]) },
    rotate('log.2'),
    ...opening('log.2'),
  ];
  const whole = stream(events);
  const seen = (reader: LogReader) =>
    Array.from(entriesOf(reader), (entry) => [
      entry.kind === 'rows' ? entry.read(layout) : entry,
      reader.position,
    ]);
  const expected = seen(readerOf(whole));

  it('give the same entries however they are cut', async () => {
    expect(expected).toHaveLength(14);
    await fc.assert(
      fc.property(fc.array(fc.nat(60), { maxLength: 200, size: 'max' }), (lengths) => {
        const reader = readerOf(Buffer.alloc(0));
        let at = 0;
        const entries = [...lengths, whole.length].flatMap((length) => {
          reader.push(whole.subarray(at, (at += length)));
          return seen(reader);
        });
        expect(entries).toEqual(expected);
      }),
    );
  });

  it('give no wrong entry, whichever byte flips', () => {
    // Without its kind of checksum, a format description cannot be checked.
    const unchecked = [2, events.length].map((count) => stream(events.slice(0, count)).length - 5);
    for (let at = 0; at < whole.length; at++) {
      const bytes = Buffer.from(whole);
      bytes.writeUInt8(bytes.readUInt8(at) ^ (unchecked.includes(at) ? 2 : 1 << (at % 8)), at);
      const reader = readerOf(bytes);
      const entries = [];
      try {
        for (const entry of entriesOf(reader))
          entries.push([entry.kind === 'rows' ? entry.read(layout) : entry, reader.position]);
      } catch (error) {
        expect(error).toMatchObject({ code: 'LOG_DAMAGED' });
      }
      expect(entries).toEqual(expected.slice(0, entries.length));
    }
  });

  it('behind valid checksums are read or refused as damaged', async () => {
    const edit = fc.record({
      event: fc.noBias(fc.nat(events.length - 1)),
      at: fc.noBias(fc.nat(200)),
      removed: fc.oneof(fc.constant(1), fc.nat(40)),
      added: fc.oneof(fc.uint8Array({ minLength: 1, maxLength: 1 }), fc.uint8Array({ maxLength: 9 })),
      type: fc.option(fc.constantFrom(...events.map(({ type }) => type), 24, 25, 27, 30, 165, 170), {
        freq: 2,
      }),
    });
    await fc.assert(
      fc.property(fc.array(edit, { minLength: 1, maxLength: 3 }), (edits) => {
        const edited = [...events];
        for (const { event, at, removed, added, type } of edits) {
          const old = edited[event] ?? xid;
          const start = at % (old.body.length + 1);
          const body = Buffer.concat([
            old.body.subarray(0, start),
            added,
            old.body.subarray(start + removed),
          ]);
          edited[event] = { ...old, type: type ?? old.type, body };
        }
        try {
          seen(readerOf(stream(edited)));
        } catch (error) {
          expect(error).toMatchObject({ code: 'LOG_DAMAGED' });
        }
      }),
      { numRuns: 1_000 },
    );
  });

  it("have zlib's checksum", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300, size: 'max' }), (bytes) => {
        expect(crc32(bytesOf([1], Buffer.from(bytes), [2]), 1, bytes.length + 1)).toBe(zlibCrc32(bytes));
      }),
    );
  });
});
