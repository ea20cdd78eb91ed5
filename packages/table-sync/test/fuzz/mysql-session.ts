// Plain connections for the writers and the judge of `npm run fuzz -- mysql-copies`.
import { createConnection } from 'mysql2/promise';
import pg from 'pg';

export interface Session {
  readonly query: (text: string) => Promise<Record<string, unknown>[]>;
  readonly end: () => Promise<void>;
}

/** The copy may hold up a migration for a few seconds. The rest is for a busy machine. */
const LOCK_WAIT_SECONDS = 15;

export async function openSession(url: string): Promise<Session> {
  if (url.startsWith('mysql')) {
    const connection = await createConnection({ uri: url, charset: 'utf8mb4', trace: false });
    connection.on('error', () => {});
    // This mode allows dates of zeros.
    await connection.query(
      `set sql_mode = 'STRICT_TRANS_TABLES', time_zone = '+00:00', lock_wait_timeout = ${LOCK_WAIT_SECONDS}`,
    );
    return {
      query: async (text) => (await connection.query(text))[0] as Record<string, unknown>[],
      end: () => connection.end(),
    };
  }
  const client = new pg.Client({ connectionString: url, options: '-c timezone=UTC' });
  client.on('error', () => {});
  await client.connect();
  return {
    query: async (text) => (await client.query<Record<string, unknown>>(text)).rows,
    end: () => client.end(),
  };
}

export const errorNumber = (error: unknown): number => (error as { errno?: number }).errno ?? 0;
