// @tier slow
import { createSqlLog, sqlLogSchema } from '@quorate/durable-log/sql';
import { main } from '@quorate/replicated-log/cli';
import { migrate, type SqlDatabase } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { describe, expect, it } from 'vitest';

const clients = {
  postgres(url: string) {
    const pool = new pg.Pool({ connectionString: url, max: 4 });
    return { database: pgDatabase(pool), close: () => pool.end() };
  },
  mysql(url: string) {
    const pool = createPool({ uri: url, connectionLimit: 4 });
    return { database: mysqlDatabase(pool), close: () => pool.end() };
  },
};

async function lastOf(database: SqlDatabase, name: string): Promise<number> {
  await using log = createSqlLog({ database, name });
  return (await log.load()).last;
}

describe('quorate-log recover', () => {
  it.each(['postgres', 'mysql'] as const)(
    'recovers a log in %s, with the client of the project',
    async (kind) => {
      const server = await freshDatabase(kind);
      const { database, close } = clients[kind](server.url);
      await migrate(database, sqlLogSchema);
      const old = createSqlLog({ database, name: 'old' });
      await old.load();
      const entry = { index: 1, term: 1, kind: 'command' as const, data: Uint8Array.of(1) };
      await old.write({ entries: [entry] }, { sync: true });
      await old.close();

      const lines: string[] = [];
      const output = { out: (line: string) => lines.push(line), error: (line: string) => lines.push(line) };
      const args = ['--log', 'old', '--into', 'new', '--id', 'a', '--others-never-return', '--json'];
      expect(await main(['recover', '--url', server.url, ...args], output), lines.join('\n')).toBe(0);
      expect(JSON.parse(lines.join(''))).toMatchObject({ id: 'a', last: 1 });
      expect(await lastOf(database, 'new')).toBe(1);
      lines.length = 0;
      expect(await main(['inspect', '--url', server.url, '--log', 'old', '--json'], output)).toBe(0);
      expect(JSON.parse(lines.join(''))).toEqual({ lastTerm: 1, last: 1 });
      await close();
      await server.drop();
    },
  );

  it('refuses a URL of another kind without printing it, and one together with a directory', async () => {
    const lines: string[] = [];
    const output = { out: (line: string) => lines.push(line), error: (line: string) => lines.push(line) };
    const args = ['--log', 'old', '--into', 'new', '--id', 'a', '--others-never-return'];
    expect(await main(['recover', '--url', 'redis://:secret@host', ...args], output)).toBe(1);
    expect(await main(['recover', '--url', 'x', '--directory', 'y', ...args], output)).toBe(1);
    expect(lines.join('\n')).toMatch(/postgres:\/\/ or mysql:\/\/[^]*--url together with --log/);
    expect(lines.join('\n')).not.toContain('secret');
  });

  it('runs from the command line, also in a clone that was not built', async () => {
    const bin = join(import.meta.dirname, '../../bin/quorate-log.mjs');
    const { stdout } = await promisify(execFile)(process.execPath, [bin, 'recover', '--help'], {
      env: { ...process.env, NODE_OPTIONS: '' },
    });
    expect(stdout).toContain('usage: quorate-log recover');
  });
});
