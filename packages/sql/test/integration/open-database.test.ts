import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { service } from '@quorate/testing';
import Database from 'better-sqlite3';
import { expect, it } from 'vitest';

it('opens a database by every spelling of its address', async () => {
  const file = join(mkdtempSync(join(tmpdir(), 'open-')), 'shop.db');
  new Database(file).close();
  const respell = (url: string, schemes: string[]) => schemes.map((scheme) => url.replace(/^\w+/, scheme));
  const spellings = {
    postgres: respell(await service('postgres'), ['postgres', 'postgresql', 'PostgreSQL']),
    mysql: respell(await service('mysql'), ['mysql', 'mariadb']),
    sqlite: ['', 'sqlite:', 'sqlite://', 'file:', 'file://'].map((prefix) => prefix + file),
  };
  for (const [dialect, urls] of Object.entries(spellings)) {
    for (const url of urls) {
      await using opened = await openDatabase(url);
      expect([opened.database.dialect, (await opened.database.query('select 1 as n')).rows]).toEqual([
        dialect,
        [{ n: 1 }],
      ]);
    }
  }
});

it('refuses another kind of address without showing its password', async () => {
  await expect(openDatabase('redis://user:secret@127.0.0.1', { option: '--url' })).rejects.toThrow(
    'INVALID_OPTION: --url must be a postgres:// or mysql:// address, or sqlite:FILE, got "redis:…"',
  );
});
