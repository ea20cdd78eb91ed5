// @tier slow
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { replicate } from '@quorate/replication-adapters';
import { folderStorage, listBackups } from '@quorate/replication-adapters/backup';
import { main } from '@quorate/replication-adapters/cli';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import Database from 'better-sqlite3';
import { expect, it, onTestFinished } from 'vitest';

const page = readFileSync(
  new URL('../../../../docs/replication-adapters/backup.md', import.meta.url),
  'utf8',
);

it.each([
  { flags: /s3:\/\/backups\/stock (.*--keep 4)/.exec(page)?.[1] ?? '', backups: 4, reminders: 0 },
  { flags: '--keep 4', backups: 6, reminders: 6 },
  { flags: '--keep 4 --quiet --json', backups: 6, reminders: 6 },
])('six nights of $flags leave $backups backups', async ({ flags, backups, reminders }) => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-keep-'));
  const file = new Database(join(folder, 'live.db'));
  onTestFinished(() => {
    file.close();
    rmSync(folder, { recursive: true });
  });
  const store = await sqlStore(sqliteDatabase(file));
  await using transport = createTransport(createMemoryNetwork().link('a'));
  await using node = await replicate({
    mode: 'primary',
    members: ['a'],
    store,
    transport,
    timeoutMs: 30_000,
  });
  const place = join(folder, 'backups');
  const args = ['backup', '--database', `sqlite:${file.name}`, '--backups', place, ...flags.split(' ')];
  const lines: string[] = [];
  for (let night = 0; night < 6; night++) {
    await node.write('night', night);
    expect(await main(args, { out: (line) => lines.push(line), error: () => undefined })).toBe(0);
  }
  expect(await listBackups(folderStorage(place))).toHaveLength(backups);
  expect(lines.filter((line) => line.includes('Pass --full'))).toHaveLength(reminders);
});
