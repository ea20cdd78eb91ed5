// A server with a binary log, and a reader of it.
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import { dumpRequest, dumpSettings } from '../../src/binlog/dump.js';
import type { LogEntry } from '../../src/binlog/entries.js';
import { LogReader } from '../../src/binlog/reader.js';

export interface Place {
  readonly file: string;
  readonly offset: number;
}

/** A connection in UTC that takes several statements at once. */
export async function openSession(url: string) {
  const connection = await createConnection({ uri: url, multipleStatements: true, charset: 'utf8mb4' });
  const query = async (text: string) => (await connection.query<RowDataPacket[]>(text))[0];
  await query("set time_zone = '+00:00'");
  const version = String((await query('select version() as version'))[0]?.['version']);
  const isMariadb = version.includes('MariaDB');
  const status = isMariadb || version.startsWith('8.0') ? 'show master status' : 'show binary log status';
  return {
    query,
    isMariadb,
    close: () => connection.end(),
    logEnd: async (): Promise<Place> => {
      const [row] = await query(status);
      return { file: String(row?.['File']), offset: Number(row?.['Position']) };
    },
  };
}

let serverId = 1_000;

/** Reads the log from a place. */
export async function openLog(url: string, isMariadb: boolean, start: Place, heartbeatMs = 60_000) {
  const connection = await createConnection({ uri: url });
  await connection.query(dumpSettings(isMariadb, heartbeatMs));
  const socket = (connection as unknown as { connection: { stream: Socket } }).connection.stream;
  const reader = new LogReader(start);
  connection.on('error', () => undefined);
  socket.removeAllListeners('data');
  socket.on('data', (bytes: Buffer) => {
    reader.push(bytes);
  });
  socket.write(dumpRequest(start, serverId++));
  const next = async (): Promise<LogEntry> => {
    for (;;) {
      const entry = reader.next();
      if (entry !== undefined) return entry;
      await once(socket, 'data');
    }
  };
  return {
    reader,
    socket,
    next,
    close: () => socket.destroy(),
    /** The entries up to exactly this place. */
    async upTo({ file, offset }: Place): Promise<LogEntry[]> {
      const entries = [];
      while (reader.position.file !== file || reader.position.offset < offset) entries.push(await next());
      if (reader.position.offset > offset) throw new Error(`${reader.position.offset} is after ${offset}`);
      return entries;
    },
  };
}
